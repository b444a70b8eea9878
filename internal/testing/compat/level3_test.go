//go:build system

package compat

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// forEachLevel3Fixture runs a test on the features of level 3 of each release that has them.
func forEachLevel3Fixture(t *testing.T, test func(t *testing.T, fixture string)) {
	forEachFixture(t, "0.4", "-level3", test)
}

func TestReleasedLevel3OpensWhole(t *testing.T) {
	forEachLevel3Fixture(t, func(t *testing.T, fixture string) { useLevel3(t, fixture, unpack(t, fixture)) })
}

func TestReleasedLevel3BackupRestoresWhole(t *testing.T) {
	forEachLevel3Fixture(t, func(t *testing.T, fixture string) { useLevel3(t, fixture, restoreFixture(t, fixture)) })
}

// useLevel3 compares a directory with what the release reported, and writes to every structure. After a restart
// it does both again.
func useLevel3(t *testing.T, fixture, dir string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	want := reported[specimen.Level3Contents](t, fixture)
	var labels []string
	for i := range 17 {
		labels = append(labels, fmt.Sprintf("%03d", i))
	}
	must(t, want.Check(labels))

	run := func(label string) {
		cc := startNode(t, dir)
		defer cc.Shutdown()
		set := modelrig.Must(specimen.OpenLevel3(ctx, cc))(t)
		if diff := cmp.Diff(want, modelrig.Must(set.Read(ctx, labels))(t)); diff != "" {
			t.Fatalf("(-stored +read):\n%s", diff)
		}
		must(t, set.Write(ctx, label))
		labels = append(labels, label)
		want = modelrig.Must(set.Read(ctx, labels))(t)
		must(t, want.Check(labels))
	}
	run("after the upgrade")
	run("after the upgrade and a restart")
}
