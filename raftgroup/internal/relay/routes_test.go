package relay

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const silenceLimit = time.Second

// leaderRig has the routes of replica 1. Replicas 1 to 3 vote, and replica n is on node n.
type leaderRig struct {
	Routes
	now time.Time
}

// tick takes a letter for each replica's site. A dash is a node that gossip takes for dead.
func (r *leaderRig) tick(sites string, unwell ...id.Replica) {
	st := &grouplog.State{Conf: &raftpb.ConfState{Voters: []uint64{1, 2, 3}}, Members: map[id.Replica]id.Node{}}
	centers := make(map[id.Node]string)
	for i, site := range sites {
		replica, node := id.Replica(i+1), fixture.NodeN(i+1)
		st.Members[replica] = node
		if site != '-' {
			centers[node] = string(site)
		}
		if replica > 3 {
			st.Conf.Learners = append(st.Conf.Learners, uint64(replica))
		}
	}
	r.Tick(st, fixture.NodeN(leader), centers, func(x id.Replica) bool { return slices.Contains(unwell, x) }, r.now)
}

// newLeaderRig returns routes in which the learner has the voter as its relay. Both have 10 entries.
func newLeaderRig() *leaderRig {
	r := &leaderRig{now: start}
	r.tick("abcb")
	r.stream(voter, 10, 100)
	r.stream(learner, 10, 100)
	return r
}

func (r *leaderRig) stream(member, match, next uint64) {
	r.AddFlow(member, raft.ProgressTypePeer, tracker.Progress{State: tracker.StateReplicate, Match: match, Next: next})
}

// send routes an append of one entry to the learner.
func (r *leaderRig) send(after uint64) (x Order, relayed bool) {
	x, relayed = r.Order(appendTo(learner, after, 1), silenceLimit, r.now, discard)
	r.OnSent(learner, relayed, r.now)
	return x, relayed
}

func (r *leaderRig) answer(from uint64, kind raftpb.MessageType) {
	r.OnAnswer(&raftpb.Message{Type: &kind, From: &from}, r.now)
}

func (r *leaderRig) isPausedAfter(d time.Duration) bool {
	_, paused := r.Via(learner, r.now.Add(d))
	return paused
}

func TestChoiceOfRelays(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		sites  string
		unwell []id.Replica
		want   []id.Replica // each replica's relay
	}{
		"the voter beside the learner":    {"abcbc", nil, []id.Replica{0, 0, 0, 2, 3}},
		"none for a voter":                {"abb", nil, []id.Replica{0, 0, 0}},
		"none in the leader's site":       {"aabaa", nil, []id.Replica{0, 0, 0, 0, 0}},
		"the oldest learner of a site":    {"abcddd", nil, []id.Replica{0, 0, 0, 0, 4, 4}},
		"the next voter if one is unwell": {"abbb", []id.Replica{2}, []id.Replica{0, 0, 0, 3}},
		"a learner if the voter is dead":  {"a-cbb", nil, []id.Replica{0, 0, 0, 0, 4}},
		"none for a dead learner":         {"abc--", nil, []id.Replica{0, 0, 0, 0, 0}},
	} {
		r := new(leaderRig)
		r.tick(c.sites, c.unwell...)
		var got []id.Replica
		for i := range c.sites {
			via, _ := r.Via(uint64(i+1), r.now)
			got = append(got, via)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestAppendIsRelayedOnlyWhileBothStream(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change  func(*leaderRig)
		relayed bool
	}{
		"the relay was sent the entry":     {func(r *leaderRig) { r.stream(voter, 10, 12) }, true},
		"the relay was not sent the entry": {func(r *leaderRig) { r.stream(voter, 10, 11) }, false},
		"the relay is unreachable":         {func(r *leaderRig) { r.OnUnreachable(voter) }, false},
		"the learner is being probed": {func(r *leaderRig) {
			r.ForgetFlows()
			r.stream(voter, 10, 12)
			r.AddFlow(learner, raft.ProgressTypeLearner, tracker.Progress{State: tracker.StateProbe, Match: 10, Next: 11})
		}, false},
	} {
		r := newLeaderRig()
		c.change(r)
		if _, relayed := r.send(10); relayed != c.relayed {
			t.Errorf("%s: relayed: %t", name, relayed)
		}
	}
}

// Entries 11 and 12 have gone directly, and were lost with their connection. Raft sends them again.
func TestRelayDoesNotWaitForLostAppends(t *testing.T) {
	t.Parallel()
	r := newLeaderRig()
	r.send(12)
	for after := uint64(10); after <= 12; after++ {
		if x, relayed := r.send(after); !relayed || x.hold > 0 {
			t.Errorf("the append after entry %d: relayed: %t, with a hold of %d ms", after, relayed, x.hold)
		}
	}
}

// Entries 11 and 12 have gone directly. A relayed append that overtook them would look like a gap.
func TestRelayHoldsAppendsUntilTheDirectOnesAreAnswered(t *testing.T) {
	t.Parallel()
	r := newLeaderRig()
	for i, step := range []struct {
		match uint64
		held  bool
	}{{10, true}, {11, true}, {12, false}} {
		r.stream(learner, step.match, 100)
		if x, relayed := r.send(12 + uint64(i)); !relayed || (x.hold > 0) != step.held {
			t.Errorf("the learner has entry %d: relayed: %t, with a hold of %d ms", step.match, relayed, x.hold)
		}
	}
}

func TestRelayIsBypassedIfTheLearnerAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	for kind, want := range map[raftpb.MessageType]bool{raftpb.MsgAppResp: true, raftpb.MsgHeartbeatResp: false} {
		r := newLeaderRig()
		r.send(10)
		r.now = r.now.Add(silenceLimit)
		r.answer(learner, kind)
		if _, relayed := r.send(11); relayed != want || r.isPausedAfter(0) == want {
			t.Errorf("after a %v: relayed: %t, paused: %t", kind, relayed, r.isPausedAfter(0))
		}
	}
}

func TestPauseDoublesWithEachGap(t *testing.T) {
	t.Parallel()
	r := newLeaderRig()
	expectPause := func(want time.Duration) {
		t.Helper()
		r.tick("abcb")
		r.OnSent(learner, true, r.now)
		r.OnGap(learner, r.now, discard)
		r.OnGap(learner, r.now, discard) // each append in flight reports the same gap
		if !r.isPausedAfter(want-1) || r.isPausedAfter(want) {
			t.Errorf("the pause does not last %v", want)
		}
		r.now = r.now.Add(want)
	}
	for doublings := range 8 {
		expectPause(min(relayPause<<doublings, maxRelayPause))
	}
	r.now = r.now.Add(2 * maxRelayPause)
	expectPause(relayPause)
}

func TestGapIsBlamedOnlyOnARelayInUse(t *testing.T) {
	t.Parallel()
	r := newLeaderRig()
	if r.OnGap(learner, r.now, discard); r.isPausedAfter(0) {
		t.Error("a relay that was never used is paused")
	}
	r.send(10)
	r.now = r.now.Add(relayedLately + 1)
	if r.OnGap(learner, r.now, discard); r.isPausedAfter(0) {
		t.Error("a relay that was not used lately is paused")
	}
	r.OnSent(learner, true, r.now)
	r.OnGap(learner, r.now, discard)
	if r.tick("abbb", voter); r.isPausedAfter(0) {
		t.Error("a new relay inherits the pause")
	}
}

func TestRelaysSilenceCountsFromItsLastSignOfLife(t *testing.T) {
	t.Parallel()
	members := map[id.Replica]id.Node{voter: fixture.NodeN(voter)}
	for name, c := range map[string]struct {
		event func(*leaderRig)
		heard bool
	}{
		"it answers":                   {func(r *leaderRig) { r.answer(voter, raftpb.MsgHeartbeatResp) }, true},
		"its learner answers":          {func(r *leaderRig) { r.answer(learner, raftpb.MsgAppResp) }, false},
		"it is chosen again":           {func(r *leaderRig) { r.tick("abcb") }, false},
		"the leader wakes":             {func(r *leaderRig) { r.Resume(members, id.Node{}, r.now) }, true},
		"its failure wakes the leader": {func(r *leaderRig) { r.Resume(members, members[voter], r.now) }, false},
	} {
		r := newLeaderRig()
		r.now = r.now.Add(time.Minute)
		c.event(r)
		if heard := r.HeardAt(voter).Equal(r.now); heard != c.heard {
			t.Errorf("%s: heard just now: %t", name, heard)
		}
	}
}
