//go:build system

package compat

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// A TypedMachine, a store's watcher and a log's consumer continue where the release left them, also after a restart.
func TestReleasedReadersResume(t *testing.T) {
	forEachFixture(t, "0.9", "-resume", func(t *testing.T, fixture string) {
		dir, stored := unpack(t, fixture), reported[specimen.ResumableContents](t, fixture)
		resumeAndWrite(t, dir, &stored, "after the upgrade")
		resumeAndWrite(t, dir, &stored, "after the upgrade and a restart")
	})
}

// resumeAndWrite compares a directory with stored, and then adds a label to both.
func resumeAndWrite(t *testing.T, dir string, stored *specimen.ResumableContents, label string) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cc := startNode(t, dir)
	defer cc.Shutdown()
	set := modelrig.Must(specimen.OpenResumable(ctx, cc))(t)

	must(t, set.Ledger.View(ctx, copycat.Linearizable, func(ledger specimen.Ledger) {
		if diff := cmp.Diff(stored.Ledger, ledger); diff != "" {
			t.Errorf("the machine's state (-stored +read):\n%s", diff)
		}
	}))
	history, middle := stored.History, len(stored.History)/2
	for from, want := range map[sharded.Cursor][]storeEvent{stored.Start: history, history[middle].Cursor: history[middle+1:]} {
		got := modelrig.Must(set.History(ctx, from, len(want)))(t)
		if diff := cmp.Diff(eventsByKey(want), eventsByKey(got)); diff != "" {
			t.Errorf("the history after %s (-stored +read):\n%s", from, diff)
		}
	}

	must(t, set.Write(ctx, label))
	if handled := modelrig.Must(set.ConsumeBefore(ctx, label))(t); !slices.Equal(handled, stored.Unconsumed) {
		t.Errorf("the consumer handled %q, want %q", handled, stored.Unconsumed)
	}
	added := modelrig.Must(set.History(ctx, history[len(history)-1].Cursor, specimen.EventsPerWrite))(t)
	if len(eventsByKey(added)[label]) != len(added) {
		t.Errorf("the last cursor resumes with %+v, want only the key %q", added, label)
	}

	note := specimen.Note{Label: label, Part: 1}
	stored.Ledger.Places[label] = len(stored.Ledger.Notes)
	stored.Ledger.Notes, stored.Ledger.Last = append(stored.Ledger.Notes, note), &note
	stored.History, stored.Unconsumed = append(history, added...), []string{label}
}

type storeEvent = sharded.Event[specimen.Note]

// eventsByKey drops what depends on the order in which a watcher reads the shards.
func eventsByKey(events []storeEvent) map[string][]storeEvent {
	byKey := make(map[string][]storeEvent)
	for _, e := range events {
		e.Cursor = ""
		byKey[e.Key] = append(byKey[e.Key], e)
	}
	return byKey
}
