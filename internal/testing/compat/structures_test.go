//go:build system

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

// forEachStructuresFixture runs a test on the ready-made structures of each release that has them.
func forEachStructuresFixture(t *testing.T, test func(t *testing.T, fixture string)) {
	forEachFixture(t, "0.2", "-structures", test)
}

// The steps run in turn, because two copies of a fixture have the same node ID.
func TestReleasedStructuresOpenWhole(t *testing.T) {
	forEachStructuresFixture(t, func(t *testing.T, fixture string) {
		useStructures(t, fixture, unpack(t, fixture))
		compacted := unpack(t, fixture)
		compactReleased(t, compacted)
		useStructures(t, fixture, compacted)
		correctReleased(t, fixture, compacted)
	})
}

func TestReleasedBackupRestoresWhole(t *testing.T) {
	forEachStructuresFixture(t, func(t *testing.T, fixture string) { useStructures(t, fixture, restoreFixture(t, fixture)) })
}

// restoreFixture verifies a fixture's backup, and restores it into a new directory.
func restoreFixture(t *testing.T, fixture string) string {
	backup, err := os.ReadFile(fixture + ".backup")
	must(t, err)
	_, err = copycat.VerifyBackup(t.Context(), bytes.NewReader(backup), copycat.RestoreOptions{})
	must(t, err)
	dir := t.TempDir()
	_, err = copycat.Restore(t.Context(), bytes.NewReader(backup), dir, copycat.RestoreOptions{})
	must(t, err)
	return dir
}

// reported returns what the release said that a fixture holds.
func reported[T any](t *testing.T, fixture string) (contents T) {
	text, err := os.ReadFile(fixture + ".json")
	must(t, err)
	must(t, json.Unmarshal(text, &contents))
	return contents
}

func startNode(t *testing.T, dir string) copycat.CopyCat {
	cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1", DataCenter: "Berlin", Profile: copycat.Local})
	must(t, err)
	return cc
}

// useStructures compares a directory with what the release reported and writes to every structure. After a
// restart it compares again, and empties the queue.
func useStructures(t *testing.T, fixture, dir string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	want := reported[specimen.Contents](t, fixture)
	must(t, want.Check(want.Typed))
	labels := append(slices.Clone(want.Typed), "after the upgrade")

	run := func(then func(*specimen.Set)) {
		cc := startNode(t, dir)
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
		var err error
		want, err = set.Read(ctx)
		must(t, err)
		must(t, want.Check(labels))
	})
	run(func(set *specimen.Set) { must(t, set.Drain(ctx, labels)) })
}
