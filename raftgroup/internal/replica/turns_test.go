package replica

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// crowdedRuntime returns a runtime that one waiting group has made crowded, and that group.
func crowdedRuntime() (*Runtime, *Replica) {
	h := bareRuntime(hostenv.Config{SlowClockThreshold: 1})
	waiting := &Replica{host: h}
	waiting.schedule()
	return h, waiting
}

func TestProposalsWaitBehindWorkInFlight(t *testing.T) {
	t.Parallel()
	h, waiting := crowdedRuntime()
	proposing, answered, both, catalog := &Replica{host: h}, &Replica{host: h}, &Replica{host: h}, &Replica{host: h}
	catalog.first.Store(true)
	proposing.Source().Wake()
	proposing.Source().Wake()
	both.Source().Wake()
	answered.schedule()
	both.schedule()
	catalog.Source().Wake()
	var order []*Replica
	for g := h.next(false); g != nil; g = h.next(false) {
		order = append(order, g)
	}
	// The step of both has not ended when its turn comes, so no second worker may get it.
	if want := []*Replica{catalog, waiting, answered, both, proposing}; !slices.Equal(order, want) {
		t.Errorf("stepped in the order %v, want %v", order, want)
	}
	if !both.mailbox.due {
		t.Error("a turn that came during a step is lost")
	}
}

// A subscription that proposes all the time must not put off its own turn.
func TestWhichStepsAreTurns(t *testing.T) {
	t.Parallel()
	h, _ := crowdedRuntime()
	g := &Replica{host: h}
	isTurn := func() (turn bool) {
		g.call(func() { turn = !g.awaitsTurn })
		g.run(fixture.T0)
		return turn
	}
	if g.Source().Wake(); isTurn() {
		t.Error("a step of a deferred group is a turn")
	}
	if g.Source().WakeNow(); !isTurn() || isTurn() {
		t.Error("an urgent wake-up is not exactly one turn")
	}
	g.mailbox.beginTurn()
	if g.Source().Wake(); !isTurn() {
		t.Error("a proposal has undone the turn")
	}
}

func TestOnlyCommitNoticesOfCrowdedLeadersAreHeld(t *testing.T) {
	t.Parallel()
	batches := []*raftpb.Entry{{Data: grouplog.EncodeBatch(nil, 1, 1, 1, []grouplog.Item{{Payload: []byte("x")}})}}
	appendTo := func(to uint64, entries ...*raftpb.Entry) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgApp.Enum(), To: fixture.U64(to), Entries: entries}
	}
	var held heldNotices
	if held.hold(&Replica{host: bareRuntime(hostenv.Config{})}, appendTo(2), batches) {
		t.Error("an idle node holds a notice")
	}
	h, _ := crowdedRuntime()
	g := &Replica{host: h, activeState: new(activeState)}
	if held.hold(g, appendTo(2), nil) || held.hold(g, appendTo(2), []*raftpb.Entry{{Type: raftpb.EntryConfChangeV2.Enum()}}) {
		t.Error("a probe or the notice of a membership change is held")
	}
	newest := appendTo(3)
	for _, m := range []*raftpb.Message{appendTo(2), appendTo(3), newest} {
		if !held.hold(g, m, batches) || !g.mailbox.deferred {
			t.Fatal("a notice does not wait for the group's turn")
		}
	}
	if held.hold(g, appendTo(2, batches...), batches) {
		t.Error("entries are held")
	}
	if len(held) != 1 || held[0] != newest {
		t.Errorf("held are %v, want only the newest notice to replica 3", held)
	}
}
