package relay

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
)

// The leader is in one site, and the others are in a second one.
const leader, voter, learner, otherLearner = 1, 2, 4, 5

const term = 3

var (
	start   = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
	discard = slog.New(slog.DiscardHandler)
)

// appendTo returns the leader's append of count entries that follow an index.
func appendTo(to, after, count uint64) *raftpb.Message {
	m := &raftpb.Message{
		Type: raftpb.MsgApp.Enum(), From: fixture.U64(leader), To: &to, Term: fixture.U64(term), LogTerm: fixture.U64(term), Index: &after, Commit: fixture.U64(0),
	}
	for i := range count {
		m.Entries = append(m.Entries, fixture.Normal(after+1+i, term, []byte{byte(after + 1 + i)}))
	}
	return m
}

func orderFor(to, after, count uint64) Order {
	return Order{append: appendTo(to, after, count), count: count, lastTerm: term}
}

func (x Order) held() Order {
	x.hold = uint64(relayHold / time.Millisecond)
	return x
}

func (x Order) committed() Order {
	x.append.Commit = new(x.append.GetIndex() + x.count)
	return x
}

// logUpTo returns a relay's log that has the leader's first entries.
func logUpTo(t *testing.T, last uint64) raft.Storage {
	t.Helper()
	store := raft.NewMemoryStorage()
	if err := store.Append(appendTo(voter, 0, last).GetEntries()); err != nil {
		t.Fatal(err)
	}
	return store
}

// entriesOf returns what a relay's log has in an order's range.
func entriesOf(x Order) []*raftpb.Entry {
	first, end := x.Range()
	return appendTo(voter, first-1, end-first).GetEntries()
}

// relayRig is a queue with its replica's view.
type relayRig struct {
	Queue
	View
	t      *testing.T
	now    time.Time
	noRoom bool
	onDisk bool
}

func newRelayRig(t *testing.T, last uint64, orders ...Order) *relayRig {
	r := &relayRig{t: t, now: start, View: View{Running: true, Term: term, Leader: leader, Store: logUpTo(t, last), CatchUps: 2}}
	for _, x := range orders {
		r.Add(x, 0, r.now)
	}
	return r
}

// flushAfter lets time pass, and checks which appends are passed on, by the indexes that they follow.
func (r *relayRig) flushAfter(d time.Duration, want ...uint64) (again bool) {
	r.t.Helper()
	r.now = r.now.Add(d)
	var got []uint64
	again = r.Flush(r.View, r.now, func(id.Replica) bool { return !r.noRoom }, func(x Order) bool {
		if !r.onDisk {
			got = append(got, x.append.GetIndex())
		}
		return !r.onDisk
	})
	if !slices.Equal(got, want) {
		r.t.Errorf("after %v: passed on %v, want %v", r.now.Sub(start), got, want)
	}
	return again
}

func TestLearnerGetsTheLeadersAppend(t *testing.T) {
	t.Parallel()
	for count := range uint64(3) {
		sent := orderFor(learner, 2, count)
		payload, err := sent.Encode()
		if err != nil {
			t.Fatal(err)
		}
		received, err := DecodeOrder(api.Message{From: leader, To: voter}, payload, voter)
		if err != nil {
			t.Fatal(err)
		}
		if got := received.Fill(entriesOf(received)); !proto.Equal(got, sent.append) {
			t.Errorf("got %v, want %v", got, sent.append)
		}
	}
}

func TestEntriesOfAnotherTermAreNotPassedOn(t *testing.T) {
	t.Parallel()
	x := orderFor(learner, 2, 2)
	x.lastTerm++
	if m := x.Fill(entriesOf(x)); m != nil {
		t.Errorf("got %v", m)
	}
}

// The empty append after 12 must not overtake the one after 10. Another learner's append may.
func TestAppendsWaitInOrderForTheirEntries(t *testing.T) {
	t.Parallel()
	r := newRelayRig(t, 11, orderFor(learner, 10, 2), orderFor(learner, 12, 0), orderFor(otherLearner, 9, 2))
	r.flushAfter(0, 9)
	r.Store = logUpTo(t, 12)
	if r.flushAfter(relayTimeout-1, 10, 12); !r.IsIdle() {
		t.Error("appends remain")
	}
}

func TestAppendIsDroppedIfItsEntriesDoNotArrive(t *testing.T) {
	t.Parallel()
	r := newRelayRig(t, 10, orderFor(learner, 10, 1))
	if r.flushAfter(relayTimeout); !r.IsIdle() {
		t.Error("the append still waits")
	}
}

func TestOnlyTheCurrentLeadersAppendsArePassedOn(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*View){
		"a later term":      func(v *View) { v.Term++ },
		"no leader":         func(v *View) { v.Leader = 0 },
		"a stopped replica": func(v *View) { v.Running = false },
	} {
		r := newRelayRig(t, 11, orderFor(learner, 10, 1))
		change(&r.View)
		if r.flushAfter(0); !r.IsIdle() {
			t.Errorf("%s: the append still waits", name)
		}
	}
}

func TestHoldEndsWithTime(t *testing.T) {
	t.Parallel()
	r := newRelayRig(t, 11, orderFor(learner, 10, 1).held())
	r.flushAfter(relayHold - 1)
	r.flushAfter(1, 10)
}

func TestHoldEndsWithTheNextOrderWithoutOne(t *testing.T) {
	t.Parallel()
	r := newRelayRig(t, 20, orderFor(learner, 10, 1).held(), orderFor(otherLearner, 5, 1).held(), orderFor(learner, 11, 1).held())
	r.flushAfter(0)
	r.Add(orderFor(learner, 12, 0), 0, r.now)
	r.flushAfter(0, 10, 11, 12)
}

func TestCatchUpIsPaced(t *testing.T) {
	t.Parallel()
	r := newRelayRig(t, 20, orderFor(otherLearner, 19, 1))
	for after := range uint64(5) {
		r.Add(orderFor(learner, after, 1).committed(), 0, r.now)
	}
	r.noRoom = true
	if r.flushAfter(0, 19) {
		t.Error("the replica would spin while the learner's queue is full")
	}
	r.noRoom = false
	// The whole takes longer than relayTimeout, which counts from the learner's last append.
	if !r.flushAfter(relayTimeout-1, 0, 1) || !r.flushAfter(relayTimeout-1, 2, 3) {
		t.Error("no step is requested for the rest")
	}
	if r.flushAfter(relayTimeout-1, 4) {
		t.Error("a step is requested for an empty queue")
	}
}

func TestAppendsWaitInOrderForAFetch(t *testing.T) {
	t.Parallel()
	r := newRelayRig(t, 20, orderFor(learner, 0, 1).committed(), orderFor(learner, 1, 0), orderFor(otherLearner, 0, 1).committed())
	r.onDisk = true
	if r.flushAfter(0) {
		t.Error("the replica would spin while the entries are fetched")
	}
	r.onDisk = false
	r.flushAfter(relayTimeout-1, 0, 1, 0)
}

func TestQueueIsBounded(t *testing.T) {
	t.Parallel()
	for windows, want := range map[int]int{1: MaxQueued, MaxQueued + 5: MaxQueued + 5} {
		r := newRelayRig(t, 0)
		for range want + 1 {
			r.Add(orderFor(learner, 0, 0).held(), windows, r.now)
		}
		r.Add(orderFor(learner, 1, 0), windows, r.now) // is lost, but ends the hold
		r.flushAfter(0, make([]uint64, want)...)
	}
}

func TestOnlyRecentLearnersAreTold(t *testing.T) {
	t.Parallel()
	r := newRelayRig(t, 0, orderFor(learner, 0, 0), orderFor(otherLearner, 0, 0))
	r.Add(orderFor(learner, 0, 0), 0, start.Add(time.Second))
	var told []id.Replica
	r.TellWards(start.Add(relayedLately+1), func(to id.Replica) { told = append(told, to) })
	if !slices.Equal(told, []id.Replica{learner}) {
		t.Errorf("told %v", told)
	}
}
