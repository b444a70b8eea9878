package replica

import (
	"cmp"
	"errors"
	"slices"

	"github.com/copycat-replication/copycat/pb/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/emptypoll"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
)

// This file connects a replica to package emptypoll, which has the rules for empty snapshots.

// emptyWaitSpace is the free space below which a disk is too short to wait for subscribers that are down.
const emptyWaitSpace = 64 << 20

var (
	errNoProducer = errors.New("the log has grown far past its snapshot threshold, because no subscriber with a copy runs")
	errHeldBack   = errors.New("the log has grown far past its snapshot threshold, because an empty snapshot is held back for a subscriber that may have the state")
)

// whyUncompacted returns api.GroupStatus.Uncompacted.
func whyUncompacted(st *grouplog.State, empties *emptypoll.Tally) error {
	switch {
	case !st.IsSnapshotOverdue():
	case !st.Sessions.HasProducer():
		return errNoProducer
	case empties.HasHeld(st.Announced.Ref.Index):
		return errHeldBack
	}
	return nil
}

// emptyTally returns the group's tally. Most groups never need one.
func (g *Replica) emptyTally() *emptypoll.Tally {
	if g.store.empties == nil {
		g.store.empties = new(emptypoll.Tally)
	}
	return g.store.empties
}

// tallyRequest follows an applied request that carries an "empty" answer.
func (g *Replica) tallyRequest(o *grouplog.Outcome) {
	t := g.emptyTally()
	if o.Empty.Index > g.state.Announced.Ref.Index {
		t.OnHeld(g.state.Announced.Ref.Index, g.now)
	}
	if o.OK {
		t.Prune(g.state.IsLive)
		if o.Poll {
			t.OnPoll(o.Index, g.now)
		} else {
			t.OnPass()
		}
	}
	if s := g.state.Sessions.Live[o.Empty.Session]; s != nil {
		t.OnAnswer(s.ID, s.Node, o.Empty.Index)
	}
}

// tallySnapshot follows an applied announcement. The producer's node names the subscribers that returned nothing.
func (g *Replica) tallySnapshot(o *grouplog.Outcome) {
	if g.store.empties == nil && !o.Stateless {
		return
	}
	for _, node := range g.emptyTally().OnSnapshot(o.Announce.Maker, o.Announce.Index, g.snaps.held.Index, o.Stateless) {
		if o.Node == g.host.Node && o.Index > g.rn.startCommit {
			g.log.Warn("a subscriber's snapshot was empty while another one has state; "+
				"a program without a copy should pass a nil provider to SubscribeToDataStructureWith", "subscriber_node", node.String())
		}
	}
}

// confirmEmpty reports whether the empty snapshot that was made here may be announced. Otherwise it asks others.
func (k *snapshotKeeper) confirmEmpty(g *Replica) bool {
	request := g.state.Request
	g.statusDirty = g.statusDirty || !g.store.empties.HasHeld(g.state.Announced.Ref.Index)
	action, next := g.emptyTally().Decide(emptypoll.Facts{
		Now:        g.now,
		Index:      k.made.Index,
		Superseded: request == nil || request.Index != k.made.Index,
		Others:     g.subscribersBeside(k.made.Maker),
		Last:       k.lastContent(g.state),
		LastIndex:  g.state.Announced.Ref.Index,
		Urgent:     g.state.IsRotationPending() || g.sessions.reportsSize(k.made.Maker),
		LogBytes:   g.state.StoredBytes() - g.state.Announced.Ref.Size,
		DiskShort:  g.host.DiskFull.Load() || !g.onDisk().hasRoom(emptyWaitSpace),
	})
	switch action {
	case emptypoll.Adopt, emptypoll.Wait:
	case emptypoll.Discard:
		k.dropMade(g)
	case emptypoll.Pass, emptypoll.Poll:
		if next = cmp.Or(next, k.made.Maker); !g.state.IsLive(next) {
			k.dropMade(g) // the leader names another producer
			break
		}
		k.announcedAt = g.now
		proposeOrRetry(g, grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{
			Session: next, Attempt: request.Attempt, Poll: action == emptypoll.Poll,
			Empty: &grouppb.EmptyAnswer{Session: k.made.Maker, Index: k.made.Index},
		})
	}
	return action == emptypoll.Adopt
}

// lastContent returns what the group's last snapshot holds, as far as the producer of an empty one has seen it.
func (k *snapshotKeeper) lastContent(st *grouplog.State) emptypoll.Content {
	switch last := k.stateless; {
	case !last.IsEmpty || last.Index < st.Announced.Ref.Index:
		return emptypoll.HadBytes
	case last.Index == 0:
		return emptypoll.NoSnapshot
	}
	return emptypoll.WasEmpty
}

// reportsSize reports whether a session of this node has a StateSizer, whose snapshots reclaim deleted data.
func (ss *sessions) reportsSize(session uint64) bool {
	s := ss.bySession[session]
	if s == nil {
		return false
	}
	_, _, sized := s.port.StateSize()
	return sized
}

// subscribersBeside lists the other sessions that may have the state: the last producer, and then the oldest first.
func (g *Replica) subscribersBeside(producer uint64) (others []emptypoll.Subscriber) {
	nodes := g.host.LiveNodes()
	for _, s := range g.state.Sessions.Sorted() {
		if s.ID == producer || s.IsProxy() || g.state.Digests.IsOutvoted(s.ID) {
			continue
		}
		place := len(others)
		if s.ID == g.state.Announced.Ref.Maker {
			place = 0
		}
		others = slices.Insert(others, place, emptypoll.Subscriber{Session: s.ID, Down: isMissing(s, nodes), Full: g.health.GoesOnWithout(g.state, s.Node)})
	}
	return others
}

// answerPoll proposes that the subscription has no state, until the log has that answer.
func (s *Session) answerPoll(g *Replica) {
	answered, poll := g.store.empties.Answered(s.prop.Session)
	index := s.port.EmptyAt()
	if index == 0 && poll != 0 && s.port.CannotAnswer() {
		index = s.prop.Session // no poll has this index, so the answer is only evidence
	}
	isOpen := poll > g.state.Announced.Ref.Index && s.prop.Session != 0
	if !isOpen || index <= answered {
		s.answering = retry.Backoff{}
	} else if s.answering.Take(g.now, openRetry) {
		answer := &grouppb.EmptyAnswer{Session: s.prop.Session, Index: index}
		proposeOrRetry(g, grouplog.KindSnapshotRequest, &grouppb.SnapshotRequest{Empty: answer})
	}
}
