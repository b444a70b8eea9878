//go:build system

package integration

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/raftgroup"
)

type tally struct{ Changes int }

type order struct{ Item string }

var tallying = copycat.TypedMachine[tally, order, int]{Apply: func(s *tally, _ order, _ copycat.Commit) int { s.Changes++; return s.Changes }}

// dashboard begins the structure with a state that has no kind. Its later results differ, so only the kind refuses them.
func (c countingCluster) dashboard(node int, delay time.Duration) (calls *atomic.Int32) {
	calls = new(atomic.Int32)
	c.follow(c.Node(node), func() ([]byte, error) {
		if calls.Add(1) == 1 {
			return []byte("{}"), nil
		}
		time.Sleep(delay)
		return fmt.Append(nil, time.Now()), nil
	})
	time.Sleep(time.Second)
	return calls
}

func (c countingCluster) openTally(node int, m copycat.TypedMachine[tally, order, int]) *copycat.Typed[tally, order, int] {
	c.t.Helper()
	service, err := m.Subscribe(c.t.Context(), c.Node(node), countedID)
	c.check(err)
	return service
}

func (c countingCluster) expectTally(node, want int) {
	c.t.Helper()
	time.Sleep(time.Second)
	service := c.openTally(node, tallying)
	time.Sleep(5 * time.Second)
	var got tally
	c.check(service.View(c.t.Context(), copycat.LocalRead, func(s tally) { got = s }))
	if got.Changes != want {
		c.t.Errorf("a new copy counts %d changes, want %d", got.Changes, want)
	}
}

// simulateOpenUpgrade is simulateCounting in a cluster that can still return to feature level 6.
func simulateOpenUpgrade(t *testing.T, test func(countingCluster)) {
	virtual.Run(t, virtual.Options{Nodes: 3, LevelsBehind: raftgroup.FeatureLevel - 6, Configure: func(_ int, cfg *copycat.Config) {
		cfg.Logger, cfg.SnapshotEntries = slog.New(slog.DiscardHandler), 50
	}}, func(t *testing.T, c *virtual.Cluster) { test(countingCluster{c, t}) })
}

func (c countingCluster) expectRefusedSnapshot() {
	c.t.Helper()
	if err := copycat.TakeSnapshot(c.t.Context(), c.Node(0), countedID); !errors.Is(err, copycat.ErrNoSnapshot) || !strings.Contains(err.Error(), "another kind") {
		c.t.Errorf("TakeSnapshot returns %v", err)
	}
}

func TestFirstTypedChangeRecordsTheKind(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 3, 50, func(c countingCluster) {
		c.dashboard(0, 0)
		_, err := c.openTally(1, tallying).Propose(c.t.Context(), order{"tea"})
		c.check(err)
		c.Crash(1)
		c.check(c.Start(1))
		time.Sleep(time.Minute)
		c.expectRefusedSnapshot()
		c.expectTally(1, 1)
	})
}

func TestTypedMachineThatOnlyReadsRecordsTheKind(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 3, 50, func(c countingCluster) {
		c.dashboard(0, 0)
		reader := c.openTally(1, tallying)
		writer, err := copycat.SubscribeToDataStructureWith(c.t.Context(), c.Node(2), countedID, nil)
		c.check(err)
		c.check(writer.Propose(c.t.Context(), []byte(`{"Item":"tea"}`)))
		time.Sleep(5 * time.Second)
		c.await(time.Minute, "the group quiesces", func() bool { return c.status(0).Quiet })
		c.check(reader.Unsubscribe(c.t.Context()))
		c.expectRefusedSnapshot()
		c.expectTally(1, 1)
		if commits := c.status(0).Snapshot; commits != 0 {
			c.t.Errorf("the kind has cost a snapshot of %d commits", commits)
		}
	})
}

// A follower of feature level 6 ignores the log's record, and learns the kind only from a snapshot.
func TestTypedMachineClaimsAFollowersStructure(t *testing.T) {
	t.Parallel()
	for _, discards := range []bool{false, true} {
		t.Run(fmt.Sprint("DiscardUnknown=", discards), func(t *testing.T) {
			simulateOpenUpgrade(t, func(c countingCluster) {
				c.dashboard(0, 0)
				machine := tallying
				machine.DiscardUnknown = discards
				first, second := c.openTally(1, machine), c.openTally(2, machine)
				_, err := first.Propose(c.t.Context(), order{"tea"})
				c.check(err)
				c.awaitSnapshotOf(1, 5*time.Second)
				c.await(time.Minute, "the group quiesces", func() bool { return c.status(0).Quiet })
				c.check(errors.Join(first.Unsubscribe(c.t.Context()), second.Unsubscribe(c.t.Context())))

				writer, err := copycat.SubscribeToDataStructureWith(c.t.Context(), c.Node(1), countedID, nil)
				c.check(err)
				for range 60 {
					c.check(writer.Propose(c.t.Context(), []byte(`{"Item":"tea"}`)))
				}
				c.await(time.Minute, "the refusal", func() bool { return strings.Contains(c.whyNotCompacted(0), "another kind") })
				c.expectTally(2, 61)
			})
		})
	}
}

// A writer's changes make a snapshot due before the TypedMachine subscribes, and the follower finishes it afterwards.
func TestTypedMachineReplacesAFollowersEarlySnapshot(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{time.Second, 3 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			simulateCounting(t, 3, 50, func(c countingCluster) {
				calls := c.dashboard(0, delay)
				writer, err := copycat.SubscribeToDataStructureWith(c.t.Context(), c.Node(1), countedID, nil)
				c.check(err)
				for range 59 {
					c.check(writer.Propose(c.t.Context(), []byte(`{"Item":"tea"}`)))
				}
				c.await(time.Minute, "the follower's snapshot begins", func() bool { return calls.Load() > 1 })
				service := c.openTally(2, tallying)
				_, err = service.Propose(c.t.Context(), order{"tea"})
				c.check(err)
				time.Sleep(20 * time.Second)
				c.check(service.Unsubscribe(c.t.Context()))
				c.expectTally(1, 60)
			})
		})
	}
}

// The first changes make a snapshot due at once, and the follower is the oldest subscriber.
func TestFollowerRefusesTheFirstSnapshotAfterTypedChanges(t *testing.T) {
	t.Parallel()
	simulateCounting(t, 3, 50, func(c countingCluster) {
		calls := c.dashboard(0, 0)
		service := c.openTally(2, tallying)
		for range 60 {
			c.check(service.Send(c.t.Context(), order{"tea"}))
			time.Sleep(2 * time.Millisecond)
		}
		if time.Sleep(20 * time.Second); calls.Load() > 1 {
			c.t.Error("the follower has produced a snapshot")
		}
		c.check(service.Unsubscribe(c.t.Context()))
		c.expectTally(1, 60)
	})
}

// The owner has a snapshot, or has written a change that the TypedMachine cannot decode.
func TestMistakenTypedChangeRecordsNoKind(t *testing.T) {
	t.Parallel()
	for _, changes := range []int{1, 60} {
		t.Run(fmt.Sprint(changes), func(t *testing.T) {
			simulateCounting(t, 1, 50, func(c countingCluster) {
				owner := c.subscribe(0, new(countingReader))
				owner.write(changes, 1)
				time.Sleep(5 * time.Second)
				mistaken := c.openTally(0, tallying)
				time.Sleep(time.Second)
				c.check(mistaken.Send(c.t.Context(), order{"tea"}))
				time.Sleep(time.Second)
				_ = mistaken.Unsubscribe(c.t.Context()) // it may have failed to load the state
				owner.write(60, 1)
				c.awaitSnapshotOf(uint64(changes+2), time.Minute)
				c.checkStoredCount(0, int64(changes+1+60))
			})
		})
	}
}

func TestMistakenTypedMachineClaimsNothing(t *testing.T) {
	t.Parallel()
	for name, changes := range map[string][]string{
		"no change": nil, "another format": {`{"Item":"tea"}`, "put tea"}, "other fields": {`{"Key":"tea"}`},
	} {
		for _, discards := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/DiscardUnknown=", discards), func(t *testing.T) {
				simulateCounting(t, 1, 50, func(c countingCluster) {
					owner := c.subscribe(0, new(countingReader))
					for _, change := range changes {
						owner.propose <- []byte(change)
						time.Sleep(time.Second)
					}
					time.Sleep(time.Second)
					machine := tallying
					machine.DiscardUnknown = discards
					mistaken := c.openTally(0, machine)
					c.await(time.Minute, "the group quiesces", func() bool { time.Sleep(10 * time.Second); return c.status(0).Quiet })
					c.check(mistaken.Unsubscribe(c.t.Context()))

					owner.write(60, 1)
					c.checkStoredCount(0, int64(60+len(changes)))
				})
			})
		}
	}
}

// resumedCounter is a Durable whose state is the number of changes. As a stub, it captures a constant.
type resumedCounter struct {
	storedFollower
	isStub bool
	count  int
}

func (r *resumedCounter) ApplyCommit(_ copycat.Commit, changes [][]byte) []any {
	r.count += len(changes)
	return nil
}

func (r *resumedCounter) Capture() (func(io.Writer) error, error) {
	state := fmt.Sprint(r.count)
	if r.isStub {
		state = "{}"
	}
	return func(w io.Writer) error { _, err := io.WriteString(w, state); return err }, nil
}

func TestResumedDurableShowsItsStateBeforeItsFirstSnapshot(t *testing.T) {
	t.Parallel()
	for _, isStub := range []bool{false, true} {
		t.Run(fmt.Sprint("stub=", isStub), func(t *testing.T) {
			simulateCounting(t, 1, 50, func(c countingCluster) {
				ctx, cc := c.t.Context(), c.Node(0)
				before, err := cc.Subscribe(countedID, statelessMachine{})
				c.check(err)
				_, err = before.Propose(ctx, []byte{1})
				c.check(errors.Join(err, before.Unsubscribe(ctx)))
				durable := &resumedCounter{isStub: isStub}
				durable.position = before.Position()
				resumed, err := cc.Subscribe(countedID, durable)
				c.check(err)
				for round := range 2 {
					_, err := resumed.Propose(ctx, []byte{1})
					c.check(err)
					err = copycat.TakeSnapshot(ctx, cc, countedID)
					if isRefused := err != nil && strings.Contains(err.Error(), "only result"); isRefused != (isStub || round == 0) || !isRefused && err != nil {
						c.t.Errorf("TakeSnapshot %d returns %v", round, err)
					}
				}
			})
		})
	}
}
