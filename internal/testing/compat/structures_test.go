package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
)

const structuresFixture = "testdata/2634e33e-structures"

func TestReleasedStructuresOpenWhole(t *testing.T) {
	t.Parallel()
	useStructures(t, unpack(t, structuresFixture))
}

func TestReleasedBackupRestoresWhole(t *testing.T) {
	t.Parallel()
	backup, err := os.ReadFile(structuresFixture + ".backup")
	must(t, err)
	_, err = copycat.VerifyBackup(t.Context(), bytes.NewReader(backup), copycat.RestoreOptions{})
	must(t, err)
	dir := t.TempDir()
	_, err = copycat.Restore(t.Context(), bytes.NewReader(backup), dir, copycat.RestoreOptions{})
	must(t, err)
	useStructures(t, dir)
}

// useStructures compares a directory with what the release reported and writes to every structure. After a
// restart it compares again, and empties the queue.
func useStructures(t *testing.T, dir string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	text, err := os.ReadFile(structuresFixture + ".json")
	must(t, err)
	var want specimen.Contents
	must(t, json.Unmarshal(text, &want))
	must(t, want.Check(want.Typed))
	labels := append(slices.Clone(want.Typed), "after the upgrade")

	run := func(then func(*specimen.Set)) {
		cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1", DataCenter: "Berlin", Profile: copycat.Local})
		must(t, err)
		defer cc.Shutdown()
		set, err := specimen.Open(ctx, cc, time.Minute)
		must(t, err)
		got, err := set.Read(ctx)
		must(t, err)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatalf("(-stored +read):\n%s", diff)
		}
		then(set)
	}
	run(func(set *specimen.Set) {
		for held, poll := true, time.Tick(20*time.Millisecond); held; <-poll { // the leases of the release's process expire
			leases, err := set.Leases(ctx)
			must(t, err)
			held = !cmp.Equal(leases, specimen.Leases{})
		}
		must(t, set.Write(ctx, labels[len(labels)-1]))
		want, err = set.Read(ctx)
		must(t, err)
		must(t, want.Check(labels))
	})
	run(func(set *specimen.Set) { must(t, set.Drain(ctx, labels)) })
}
