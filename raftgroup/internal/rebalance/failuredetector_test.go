package rebalance

import (
	"log/slog"
	"testing"
	"time"

	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// TestStoppedOnceIsNotStuck: a learner's node has said that its replica had stopped. It has started again,
// and fetches a snapshot, during which nobody sees it move. Taken for stuck, it would not become a voter
// where one is missing.
func TestStoppedOnceIsNotStuck(t *testing.T) {
	t.Parallel()
	began := time.Now()
	m := memberHealth{since: began, timeout: catchUpTimeout, hangs: true}
	if m.isStuck(began.Add(time.Minute)) {
		t.Error("it is stuck at once")
	}
	if !m.isStuck(began.Add(catchUpTimeout)) {
		t.Error("it is never stuck")
	}
}

// TestPromotedLearnerHasAVotersTime: a large entry is on its way to a learner when that gets the vote.
// It is not given up after the minutes that a learner has.
func TestPromotedLearnerHasAVotersTime(t *testing.T) {
	t.Parallel()
	g := &pass{View: View{Config: &hostenv.Config{Directory: fixture.Alone{}}, Now: time.Unix(1, 0)}}
	var b Rebalancer
	for _, learner := range []bool{true, false} {
		b.trackProgress(g, 2, &Progress{Match: 5, IsLearner: learner, State: tracker.StateReplicate}, true, 6)
		if m := b.members[2]; m.isStuck(g.Now.Add(2*catchUpTimeout)) != learner {
			t.Errorf("as a learner %t: it may stand still for %s", learner, m.timeout)
		}
	}
}

// TestRestEndsTheWaits: what they waited for ends between a look and the rest. Nobody looks then, for days perhaps:
// a node that comes back must not seem to have been there all the while, nor one that refused to refuse still.
func TestRestEndsTheWaits(t *testing.T) {
	t.Parallel()
	v := View{
		Now: fixture.T0, Probes: idleNode{}, Self: 1, Config: new(hostenv.WithDefaults(hostenv.Config{Directory: fixture.Alone{}})), Nodes: []api.Node{{ID: fixture.NodeN(1), Capacity: 1}},
		State: grouplog.NewState(id.Group{}, map[id.Replica]id.Node{1: fixture.NodeN(1)}, grouplog.Options{}.WithDefaults()),
	}
	b := new(Rebalancer)
	b.Tick(v)
	refuser := &placementRequest{cooldowns: maxCooldowns}
	lazymap.Put(&b.placements, fixture.NodeN(2), refuser)
	b.betterSince = v.Now.Add(-time.Second)
	if !b.CanRest(v) || !b.betterSince.IsZero() || refuser.cooldowns == maxCooldowns {
		t.Errorf("a better place since %v, %d cool-downs, waits %q", b.betterSince, refuser.cooldowns, b.waits)
	}
}

// A leader that quiesced between gossip's verdict and its next look had no alarm, and never replaced the voter.
func TestNoRestBeforeTheGracePeriodHasBegun(t *testing.T) {
	t.Parallel()
	members := map[id.Replica]id.Node{1: fixture.NodeN(1), 2: fixture.NodeN(2), 3: fixture.NodeN(3)}
	v := View{
		Now: fixture.T0, Probes: idleNode{}, Self: 1, Config: new(hostenv.WithDefaults(hostenv.Config{Directory: fixture.Alone{}})), Log: slog.New(slog.DiscardHandler),
		State: grouplog.NewState(id.Group{}, members, grouplog.Options{}.WithDefaults()),
	}
	for r := id.Replica(1); r <= 3; r++ {
		v.Nodes = append(v.Nodes, api.Node{ID: members[r], Capacity: 1})
		v.Progress = append(v.Progress, Progress{Replica: r, State: tracker.StateReplicate, Active: r != 3, HasLog: true, Current: true})
	}
	b := new(Rebalancer)
	b.Tick(v)
	v.Now = v.Now.Add(2 * SilenceTime)
	b.Tick(v)
	v.Nodes = v.Nodes[:2]
	if b.CanRest(v) {
		t.Errorf("the leader may quiesce with %+v", b.Missing())
	}
	b.Tick(v)
	if !b.CanRest(v) || b.Missing()[3].GiveUp.IsZero() {
		t.Errorf("after its next look, the leader misses %+v", b.Missing())
	}
}

// idleNode probes a node with nothing else to do.
type idleNode struct{}

func (idleNode) RoundTrip(id.Node, string) (time.Duration, bool) { return 0, false }

func (idleNode) Uptime(id.Node) time.Duration { return 0 }

func (idleNode) LogClock() int64         { return 0 }
func (idleNode) DiskWait() time.Duration { return 0 }
func (idleNode) MayPlace() bool          { return true }
