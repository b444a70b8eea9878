//go:build system

package integration

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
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

func TestTypedMachineClaimsAFollowersStructure(t *testing.T) {
	t.Parallel()
	for _, discards := range []bool{false, true} {
		t.Run(fmt.Sprint("DiscardUnknown=", discards), func(t *testing.T) {
			simulateCounting(t, 3, 50, func(c countingCluster) {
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

// The first changes make a snapshot due at once. The follower is asked before the claim reaches it, and may finish later.
func TestTypedMachineReplacesAFollowersEarlySnapshot(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{0, 2 * time.Second} {
		t.Run(delay.String(), func(t *testing.T) {
			simulateCounting(t, 3, 50, func(c countingCluster) {
				calls := c.dashboard(0, delay)
				service := c.openTally(2, tallying)
				c.check(service.ReadBarrier(c.t.Context()))
				for range 60 {
					c.check(service.Send(c.t.Context(), order{"tea"}))
					time.Sleep(2 * time.Millisecond)
				}
				if time.Sleep(20 * time.Second); calls.Load() < 2 {
					c.t.Error("the follower has produced no snapshot")
				}
				c.check(service.Unsubscribe(c.t.Context()))
				c.expectTally(1, 60)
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
