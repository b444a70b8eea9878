//go:build system

package compat

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/upgrade"
	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/eventlog"
)

// keepLevel is the feature level at which an event log keeps unprocessed events.
const keepLevel = 6

// consumersOf asks a handle of the log for its consumers, as copycat consumers does.
func consumersOf(ctx context.Context, t *testing.T, dir, log string) map[string]inquiry.Consumer {
	t.Helper()
	client := inquiry.Client{Dir: dir, Timeout: time.Minute, At: rig.Must(nodestatus.Locate.Call(ctx, dir, *copycat.NamedID(log)))(t)}
	consumers := make(map[string]inquiry.Consumer)
	rig.Must(client.Answer(ctx, inquiry.Request{Op: inquiry.Consumers}, func(row inquiry.Row) error {
		consumers[row.Key] = *row.Consumer
		return nil
	}))(t)
	return consumers
}

// expectHolds appends to a log, which may switch it, and checks whether a full log would wait for its consumers.
func expectHolds(ctx context.Context, t *testing.T, dir, name string, l *eventlog.Log[string], want bool) {
	t.Helper()
	rig.Must(l.Append(ctx, "{}"))(t)
	consumers := consumersOf(ctx, t, dir, name)
	if len(consumers) == 0 {
		t.Fatalf("the log %q has no consumer", name)
	}
	for consumer, c := range consumers {
		if c.Holds != want {
			t.Errorf("consumer %q of %q: %+v, want holds %t", consumer, name, c, want)
		}
	}
}

func TestReleasedLogsGetTheDefaultOnceFinal(t *testing.T) {
	forEachLevel3Fixture(t, func(t *testing.T, fixture string) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		dir := unpack(t, fixture)
		cc := startNode(t, dir)
		defer cc.Shutdown()
		l := rig.Must(eventlog.Open[string](ctx, cc, "read"))(t)
		stored := rig.Must(l.Consumers(ctx))(t)
		expectHolds(ctx, t, dir, "read", l, writerOf(fixture).Level >= keepLevel)
		must(t, copycat.FinalizeUpgrade(ctx, cc))
		expectHolds(ctx, t, dir, "read", l, true)
		rig.Equal(t, rig.Must(l.Consumers(ctx))(t), stored)
	})
}

// Each round restores the previous one's backup. The first is from before the default, and its cluster is final at once.
func TestBackupsKeepALogsPolicy(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := restoreFixture(t, "testdata/70ce8ccd-level3") // the last release below keepLevel
	for range 2 {
		cc := startNode(t, dir)
		defer cc.Shutdown()
		l := rig.Must(eventlog.Open[string](ctx, cc, "read"))(t)
		rig.Equal(t, cc.Status().Upgrade.Open, false)
		expectHolds(ctx, t, dir, "read", l, true)
		rig.Eventually(t, func() bool { // so that no older node gets a replica
			s, _ := cc.DataStructureStatus(copycat.NamedID("read"))
			return s.FeatureLevel == keepLevel
		})
		var backup bytes.Buffer
		rig.Must(copycat.Backup(ctx, cc, &backup, copycat.BackupOptions{}))(t)
		dir = t.TempDir()
		rig.Must(copycat.Restore(ctx, &backup, dir, copycat.RestoreOptions{}))(t)
	}
}

func TestLogsAwaitTheFinalUpgrade(t *testing.T) {
	runFrom(t, keepLevel-1, 3, func(t *testing.T, c *cluster) {
		ctx, dir := c.Operator(t.Context(), 1)
		chosen := eventlog.WithRetention(eventlog.Retention{MaxBytes: eventlog.DefaultMaxBytes})
		open := func(node int, name string, opts ...eventlog.Option) *eventlog.Log[string] {
			return rig.Must(eventlog.Open[string](ctx, c.Node(node), name, opts...))(t)
		}
		level := func(name string) uint32 {
			time.Sleep(time.Second)
			s, _ := c.Node(1).DataStructureStatus(copycat.NamedID(name))
			return s.FeatureLevel
		}
		consumed := func(l *eventlog.Log[string]) *eventlog.Log[string] {
			rig.Is(t, l.SetOffset(ctx, "c", eventlog.Oldest), nil)
			return l
		}

		old := consumed(open(0, "orders"))
		c.restartAt(build, 1)
		orders := open(1, "orders")
		expectHolds(ctx, t, dir, "orders", orders, false)
		expectHolds(ctx, t, dir, "orders", old, false)
		c.restartAt(build, 0, 2)
		expectHolds(ctx, t, dir, "orders", orders, false)
		c.restartAt(keepLevel-1, 2) // the way back is open
		expectHolds(ctx, t, dir, "orders", open(2, "orders"), false)
		c.restartAt(build, 2)
		rig.Equal(t, level("orders"), 1)

		// These handles keep running. One has chosen 256 MiB, which the log cannot store yet.
		chooser, other := consumed(open(1, "chosen", chosen)), open(0, "chosen")
		aged, plain := consumed(open(1, "aged", eventlog.WithRetention(eventlog.Retention{MaxAge: time.Hour}))), open(1, "plain")
		rig.Is(t, copycat.FinalizeUpgrade(ctx, c.Node(0)), nil)
		expectHolds(ctx, t, dir, "orders", orders, true)
		rig.Equal(t, level("orders"), keepLevel)
		expectHolds(ctx, t, dir, "aged", aged, true)
		rig.Must(other.Append(ctx, "first"))(t)
		expectHolds(ctx, t, dir, "chosen", chooser, false)
		expectHolds(ctx, t, dir, "chosen", other, false)
		rig.Must(plain.Append(ctx, "no consumer"))(t)
		rig.Equal(t, level("plain"), 1)

		rig.Is(t, other.SetRetention(ctx, eventlog.Retention{}), nil)
		expectHolds(ctx, t, dir, "chosen", chooser, true)
		rig.Is(t, other.SetRetention(ctx, eventlog.Retention{MaxBytes: eventlog.DefaultMaxBytes}), nil)
		expectHolds(ctx, t, dir, "chosen", chooser, false)
		rig.Is(t, open(2, "orders", chosen).Close(ctx), nil)
		expectHolds(ctx, t, dir, "orders", orders, true) // Open does not switch a log that has events
	})
}

// A voter was rolled back too late, and is down now.
func TestBlockedRaiseStopsNoAppend(t *testing.T) {
	runFrom(t, keepLevel-1, 3, func(t *testing.T, c *cluster) {
		ctx, dir := c.Operator(t.Context(), 0)
		rig.Is(t, rig.Must(eventlog.Open[string](ctx, c.Node(0), "l"))(t).SetOffset(ctx, "c", 1), nil)
		c.restartAt(build, 0, 1, 2)
		rig.Is(t, copycat.FinalizeUpgrade(ctx, c.Node(0)), nil)
		c.restartAt(keepLevel-1, 2)
		c.Crash(2)
		time.Sleep(4 * settle)
		l, began := rig.Must(eventlog.Open[string](ctx, c.Node(0), "l"))(t), time.Now()
		for range 20 {
			expectHolds(ctx, t, dir, "l", l, false)
		}
		if took := time.Since(began); took > 4*time.Second {
			t.Errorf("the appends took %v", took)
		}
		c.SetLevel(2, build)
		rig.Is(t, c.Start(2), nil)
		time.Sleep(3 * settle)
		expectHolds(ctx, t, dir, "l", l, true)
	})
}

// After the restarts nobody knows the version of a learner that is down, so the raise neither succeeds nor fails at once.
func TestPendingRaiseFailsNoHurriedAppend(t *testing.T) {
	runFrom(t, keepLevel-1, 4, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		rig.Is(t, rig.Must(eventlog.Open[string](ctx, c.Node(0), "l"))(t).SetOffset(ctx, "c", 1), nil)
		c.restartAt(build, 0, 1, 2, 3)
		rig.Must(eventlog.Open[string](ctx, c.Node(3), "l"))(t)
		rig.Is(t, copycat.FinalizeUpgrade(ctx, c.Node(0)), nil)
		c.Crash(3)
		c.restartAt(build, 0, 1, 2)
		l := rig.Must(eventlog.Open[string](ctx, c.Node(2), "l"))(t)
		for range 3 {
			hurried, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			rig.Must(l.Append(hurried, "event"))(t)
		}
		s, _ := c.Node(2).DataStructureStatus(copycat.NamedID("l"))
		rig.Equal(t, s.FeatureLevel, 1)
	})
}

// The upgrade becomes final by itself, beside a log that has been full for long.
func TestUpgradeStopsNoFullLog(t *testing.T) {
	long.Only(t)
	runFrom(t, keepLevel-1, 1, func(t *testing.T, c *cluster) {
		const fit = eventlog.DefaultMaxBytes >> 20
		ctx, event := t.Context(), make([]byte, 1<<20-eventlog.EventOverhead)
		l := rig.Must(eventlog.Open[[]byte](ctx, c.Node(0), "l"))(t)
		rig.Is(t, errors.Join(l.SetOffset(ctx, "overtaken", 1), l.SetOffset(ctx, "never started", eventlog.Oldest)), nil)
		for range fit + 1 {
			rig.Must(l.TryAppend(ctx, event))(t)
		}
		rig.Is(t, l.SetOffset(ctx, "slow", 5), nil)
		c.restartAt(build, 0)
		l = rig.Must(eventlog.Open[[]byte](ctx, c.Node(0), "l"))(t)
		c.pass(upgrade.Week)
		for range 3 {
			rig.Must(l.TryAppend(ctx, event))(t)
		}
		full, _ := errors.AsType[*eventlog.FullError](rig.Err(l.TryAppend(ctx, event)))
		rig.Equal(t, full, &eventlog.FullError{Consumer: "slow", Bytes: eventlog.DefaultMaxBytes})
		rig.Equal(t, rig.Must(l.Status(ctx))(t).Oldest, 5)
	})
}
