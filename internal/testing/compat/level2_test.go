//go:build system

package compat

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/released"
	"github.com/copycat-replication/copycat/structures/kv"
)

// forEachLevel2Fixture runs a test on the features of level 2 of each release that has them.
func forEachLevel2Fixture(t *testing.T, test func(t *testing.T, fixture string)) {
	t.Parallel()
	for _, release := range released.Since("0.3") {
		t.Run(release.Number, func(t *testing.T) {
			t.Parallel()
			test(t, "testdata/"+release.Short+"-level2")
		})
	}
}

func TestReleasedLevel2OpensWhole(t *testing.T) {
	forEachLevel2Fixture(t, func(t *testing.T, fixture string) { useLevel2(t, fixture, unpack(t, fixture), specimen.Held()) })
}

func TestReleasedLevel2BackupRestoresWhole(t *testing.T) {
	forEachLevel2Fixture(t, func(t *testing.T, fixture string) {
		useLevel2(t, fixture, restoreFixture(t, fixture), nil) // a restore ends all sessions
	})
}

// useLevel2 compares a directory with what the release reported and writes to every structure. After a restart
// it compares again, and uses up the dead letters and leases. held are the holds of the release's process.
func useLevel2(t *testing.T, fixture, dir string, held []specimen.Claim) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	want := reported[specimen.Level2Contents](t, fixture)
	var labels []string
	for i := range 17 {
		labels = append(labels, fmt.Sprintf("%03d", i))
	}
	must(t, want.Check(labels))
	labels = append(labels, "after the upgrade")

	run := func(then func(copycat.CopyCat, *specimen.Level2)) {
		cc := startNode(t, dir)
		defer cc.Shutdown()
		set, err := specimen.OpenLevel2(ctx, cc, time.Minute, 2)
		must(t, err)
		got, err := set.Read(ctx)
		must(t, err)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatalf("(-stored +read):\n%s", diff)
		}
		then(cc, set)
	}
	run(func(_ copycat.CopyCat, set *specimen.Level2) {
		for poll := time.Tick(20 * time.Millisecond); ; <-poll { // the holds expire
			claims := modelrig.Must(set.Claims(ctx))(t)
			if len(claims) == 0 {
				break
			}
			if diff := cmp.Diff(held, claims); diff != "" {
				t.Fatalf("holds (-stored +read):\n%s", diff)
			}
		}
		must(t, set.Write(ctx, labels[len(labels)-1]))
		must(t, set.KeepAlive(ctx))
		want = modelrig.Must(set.Read(ctx))(t)
		must(t, want.Check(labels))
	})
	run(func(cc copycat.CopyCat, set *specimen.Level2) {
		must(t, set.Drain(ctx))
		modelrig.Is(t, modelrig.Err(kv.Open[specimen.Note](ctx, cc, "secret")), copycat.ErrKeyMissing)
	})
}
