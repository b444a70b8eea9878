//go:build system

package procrig

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// The newer version of the program has added notes. Each version uses one type for its state and its changes.
type (
	plainLedger struct{ Amount int }
	notedLedger struct {
		Amount int
		Notes  string
	}
)

func (l plainLedger) plus(c plainLedger) plainLedger { return plainLedger{l.Amount + c.Amount} }

func (l notedLedger) plus(c notedLedger) notedLedger {
	return notedLedger{l.Amount + c.Amount, l.Notes + c.Notes}
}

// ledger is a version of the program.
type ledger[L any] interface{ plus(L) L }

type ledgerRequest[L any] struct {
	ID     string
	Change L
}

type ledgerAnswer[L any] struct {
	State L
	Err   string
}

func ledgerServiceName[L any]() string { return fmt.Sprintf("%T", new(L)) }

// ledgerService subscribes at its first call, and stays subscribed until the process ends. A divergence fails the call.
func ledgerService[L ledger[L]]() Service {
	var (
		mu    sync.Mutex
		typed *copycat.Typed[L, L, L]
	)
	machine := copycat.TypedMachine[L, L, L]{Apply: func(state *L, change L, _ copycat.Commit) L {
		*state = (*state).plus(change)
		return *state
	}}
	return NewService(ledgerServiceName[L](), func(cc copycat.CopyCat, q ledgerRequest[L]) (a ledgerAnswer[L]) {
		mu.Lock()
		defer mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), callPatience*3/4)
		defer cancel()
		id, err := copycat.ParseID(q.ID)
		if err == nil && typed == nil {
			typed, err = machine.Subscribe(ctx, cc, id)
		}
		if err == nil {
			a.State, err = typed.Propose(ctx, q.Change)
		}
		if refused, ok := errors.AsType[*copycat.ProposalError](err); ok && errors.Is(err, copycat.ErrCopyIncomplete) {
			if err = nil; errors.Is(refused, copycat.ErrNeverCommitted) { // the change must commit, even without a result
				_, err = typed.Subscription.Propose(ctx, refused.Proposal)
			}
		}
		if err != nil {
			a.Err = err.Error()
		}
		for _, c := range cc.Status().Conditions {
			if c.Kind == copycat.ConditionDiverged {
				a.Err += fmt.Sprint(c)
			}
		}
		return a
	})
}

// addToLedger proposes a change from the version of the program that has its type, and returns that version's state.
func addToLedger[L ledger[L]](t *testing.T, n *Node, s *Structure, change L) L {
	t.Helper()
	a, err := Call[ledgerAnswer[L]](n.Process(), ledgerServiceName[L](), ledgerRequest[L]{s.ID, change})
	if err != nil || a.Err != "" {
		t.Fatalf("node %d: %v %s", n.Number, err, a.Err)
	}
	return a.State
}

// TestReleaseLeadsADeploy adds a field to a TypedMachine while a node of the newest release leads without a
// subscription. The canary's data must survive a snapshot, a rollback and the rollout.
func TestReleaseLeadsADeploy(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	const snapshotEntries = 20
	r := New(t, Options{SharedKey: true, SnapshotEntries: snapshotEntries, Seed: newSeed()})
	leader, stable, canary := r.Nodes[0], r.Nodes[1], r.Nodes[2]
	leader.Binary = old
	r.StartAll()
	s := r.Allocate(leader, 3)
	r.AwaitVoters(s, 3)
	catalog(leader, "prefer", s, leader.DataCenter, nil)
	restart := func(n *Node) {
		n.Terminate()
		n.Start()
		r.AwaitVoters(s, 3)
	}
	makeSnapshotDue := func() {
		r.Leader(s, stable, canary)
		for range snapshotEntries {
			addToLedger(t, stable, s, plainLedger{Amount: 1})
		}
	}

	addToLedger(t, stable, s, plainLedger{}) // the leader asks the oldest session first
	addToLedger(t, canary, s, notedLedger{Notes: "in the snapshot"})
	makeSnapshotDue()
	r.Wait(time.Minute, "a snapshot on each node", func() (bool, string) {
		for _, n := range r.Nodes {
			st, err := n.Status()
			if x, _ := st.Structure(s.ID); x.Snapshot < snapshotEntries {
				return false, fmt.Sprintf("node %d: %+v, %v", n.Number, x, err)
			}
		}
		return true, ""
	})
	addToLedger(t, canary, s, notedLedger{Notes: ", in the log"})

	// After the rollback, no copy knows the field.
	restart(canary)
	addToLedger(t, canary, s, plainLedger{})
	makeSnapshotDue()
	for _, n := range r.Others(leader) {
		r.Wait(time.Minute, "the warning of an incomplete copy", func() (bool, string) {
			log := n.Log()
			return strings.Contains(log, "a copy is incomplete"), log
		})
	}

	want := notedLedger{Amount: 2 * snapshotEntries, Notes: "in the snapshot, in the log"}
	for _, n := range r.Others(leader) {
		restart(n)
		if got := addToLedger(t, n, s, notedLedger{}); got != want {
			t.Errorf("after the rollout node %d has %+v, want %+v", n.Number, got, want)
		}
	}
}

// Neither an upgrade nor a rollback may make the default digests raise a false alarm or stop the snapshots, with two
// subscribers or three.
func TestReleaseSharesATypedMachine(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	for _, subscribers := range []int{2, 3} {
		t.Run(fmt.Sprint(subscribers), func(t *testing.T) {
			const snapshotEntries = 20
			r := New(t, Options{SharedKey: true, SnapshotEntries: snapshotEntries, Seed: newSeed()})
			own := r.Nodes[0].Binary
			for _, n := range r.Nodes {
				n.Binary = old
			}
			r.StartAll()
			s := r.Allocate(r.Nodes[0], 3)
			r.AwaitVoters(s, 3)
			total := 0
			switchTo := func(n *Node, binary string) {
				n.Terminate()
				n.Binary = binary
				n.Start()
				r.AwaitVoters(s, 3)
				for _, n := range r.Nodes[:subscribers] {
					addToLedger(t, n, s, plainLedger{})
				}
				before := snapshotOf(n, s)
				r.Wait(time.Minute, "another snapshot", func() (bool, string) {
					total++
					if got := addToLedger(t, r.Nodes[total%subscribers], s, plainLedger{1}); got.Amount != total {
						t.Fatalf("the amount is %d, want %d", got.Amount, total)
					}
					return snapshotOf(n, s) > before, fmt.Sprint("none after ", before)
				})
			}
			for _, n := range r.Nodes {
				switchTo(n, own)
			}
			switchTo(r.Nodes[0], old)
			addToLedger(t, r.Nodes[1], s, plainLedger{})
		})
	}
}

// snapshotOf returns the number of the last change in a node's snapshot, or 0.
func snapshotOf(n *Node, s *Structure) uint64 {
	st, _ := n.Status()
	x, _ := st.Structure(s.ID)
	return x.Snapshot
}

// rotateIncomplete starts a key rotation from an incomplete copy, which stays subscribed. It returns the errors.
func rotateIncomplete(cc copycat.CopyCat, structure string) string {
	ctx, cancel := context.WithTimeout(context.Background(), callPatience*3/4)
	defer cancel()
	ring, ringErr := copycat.NewKeyring(1, bytes.Repeat([]byte{1}, 32))
	id, err := copycat.ParseID(structure)
	if err = errors.Join(ringErr, err); err != nil {
		return err.Error()
	}
	typed, err := copycat.TypedMachine[plainLedger, plainLedger, int]{
		Apply: func(*plainLedger, plainLedger, copycat.Commit) int { return 0 },
	}.Subscribe(ctx, cc, id, copycat.WithKeyring(ring))
	if err != nil {
		return err.Error()
	}
	_, err = typed.Subscription.Propose(ctx, []byte(`{"Notes":"unknown"}`))
	return fmt.Sprint(errors.Join(err, ring.Add(2, bytes.Repeat([]byte{2}, 32)), ring.Use(2)))
}

// During a key rotation, a leader of the last release wants a snapshot, which an incomplete copy cannot produce.
func TestReleaseStopsAskingAnIncompleteCopy(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Parallel()
	r := New(t, Options{SharedKey: true, Seed: newSeed()})
	leader, subscriber := r.Nodes[0], r.Nodes[1]
	leader.Binary = old
	r.StartAll()
	s := r.Structure()
	if got, err := Call[string](subscriber.Process(), "rotate incomplete", s.ID); err != nil || got != "<nil>" {
		t.Fatal(got, err)
	}
	r.AwaitVoters(s, 3)
	catalog(leader, "prefer", s, leader.DataCenter, nil)
	r.Leader(s, r.Others(leader)...)
	var commit uint64
	var since time.Time
	r.Wait(time.Minute, "a pause in the requests", func() (bool, string) {
		st, err := subscriber.Status()
		x, _ := st.Structure(s.ID)
		if x.Commit != commit {
			commit, since = x.Commit, time.Now()
		}
		return err == nil && x.Snapshot == 0 && time.Since(since) > 10*time.Second, fmt.Sprintf("%+v, %v", x, err)
	})
}
