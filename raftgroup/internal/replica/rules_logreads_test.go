package replica

import (
	"bytes"
	"context"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/logfetch"
	"github.com/copycat-replication/copycat/wal"
)

// diskScene is a scene that counts the disk reads of steps, and can hold the results of fetches.
type diskScene struct {
	*scene
	stepReads, fetches int
	held               chan struct{} // nil: fetches end at once
}

type watchedReads struct {
	*wal.Log
	s *diskScene
}

func (l watchedReads) Entries(group, lo, hi, maxBytes uint64) ([]*raftpb.Entry, error) {
	before := l.Stats()
	entries, err := l.Log.Entries(group, lo, hi, maxBytes)
	if after := l.Stats(); after.DiskReads == before.DiskReads && after.ColdReads == before.ColdReads {
		return entries, err
	}
	switch {
	case bytes.Contains(debug.Stack(), []byte("(*Replica).step(")):
		l.s.stepReads++
	case l.s.onTurn != nil:
		if l.s.fetches++; l.s.held != nil {
			_ = l.s.onTurn.n.Await(context.Background(), l.s.held)
		}
	}
	return entries, err
}

func newDiskScene(t *testing.T, l layout) *diskScene {
	t.Helper()
	s := new(diskScene)
	tune := l.tune
	l.tune = func(c *hostenv.Config) {
		if log, ok := c.Log.(*wal.Log); ok {
			c.Log = watchedReads{log, s}
		}
		if tune != nil {
			tune(c)
		}
	}
	s.scene = newScene(t, l)
	return s
}

func (s *diskScene) dropCaches() {
	for _, n := range s.nodes {
		n.log.DropCache(s.replica(n.n).localID)
	}
}

func (s *diskScene) holdFetches() { s.held = make(chan struct{}) }

func (s *diskScene) releaseFetches() {
	close(s.held)
	s.held = nil
	s.settle()
}

// leaveBehind has a node miss changes that are then only on disk, and returns the state. Its leader probes it next.
func (s *diskScene) leaveBehind(n, changes, size int) string {
	s.isolate(n)
	s.write(1, slices.Repeat([]string{sized("x", size)}, changes)...)
	s.pass(sceneTick)
	s.dropCaches()
	s.cuts = nil
	return "first" + strings.Repeat(" x", changes)
}

func (s *diskScene) expectOnlyFetches() {
	s.t.Helper()
	if s.stepReads > 0 || s.fetches == 0 {
		s.t.Errorf("steps read the disk %d times, and fetches %d times", s.stepReads, s.fetches)
	}
}

// The leader sends no probe until it has the entries, and then needs no further answer or tick to send all of them.
func TestLeaderCommitsWhileItFetchesForAFollower(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "aaa"})
	state := s.leaveBehind(3, 12, oversizedChange/2)
	s.holdFetches()
	s.pass(2 * sceneTick)
	probes := s.watch(link{from: 1, to: 3}, raftpb.MsgApp)
	s.write(1, "new")
	s.pass(3 * sceneTick)
	s.expect(2, state+" new")
	if probes.messages > 0 {
		t.Errorf("the follower was sent %+v during the fetch", *probes)
	}
	s.releaseFetches()
	s.expect(3, state+" new")
	s.expectOnlyFetches()
}

// All fetches hang, so only reads in the step can bring the entries. They exceed what Raft otherwise gets between two Readys.
func TestStepReadsForARaftThatHasFailedTheSelfTest(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "aaa"})
	if s.replica(1).host.raftNeedsEntries {
		t.Fatal(CheckRaft())
	}
	s.replica(1).host.raftNeedsEntries = true
	state := s.leaveBehind(3, 12, oversizedChange/2)
	s.holdFetches()
	s.awaitState(time.Second, 3, state)
	if s.stepReads == 0 || s.replica(1).store.sends.withheld {
		t.Errorf("the leader has read %d times in its step, and withholds entries: %v", s.stepReads, s.replica(1).store.sends.withheld)
	}

	s.crash(2)
	s.must(s.node(2).start())
	s.t.Cleanup(s.replica(2).host.Stop)
	s.replica(2).host.raftNeedsEntries = true
	s.write(1, "new")
	s.pass(2 * sceneTick)
	if got, want := s.status(2).Applied, s.status(1).Applied; got != want {
		t.Errorf("the restarted follower has applied up to %d of %d", got, want)
	}
	s.releaseFetches()
}

// The rest of a piece would wait in the node's pool for a round trip, and keep other groups from sending their probes.
func TestProbeFetchesOnlyWhatItCarries(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "aaa"})
	s.leaveBehind(3, 12, oversizedChange/2)
	s.holdFetches()
	before := s.node(1).log.Stats()
	s.pass(2 * sceneTick)
	after := s.node(1).log.Stats()
	if read := after.DiskReads + after.ColdReads - before.DiskReads - before.ColdReads; read != 1 {
		t.Errorf("%d entries were fetched for a probe that has room for one", read)
	}
	s.releaseFetches()
}

// The leader has quiesced without node 3. That node's answer to an old heartbeat does not wake the leader, but Raft probes again.
func TestQuiescedLeaderFetchesAProbeOnce(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "aaa", tune: func(c *hostenv.Config) { c.ElectionTicks, c.QuietAfter = 0, 5*time.Second }})
	s.isolate(3)
	s.unlisted = 3
	s.write(1, "missed")
	s.node(1).host.PeerDown(s.node(3).id)
	s.await(30*time.Second, "quiescence", func() bool {
		s.expect(1, "first missed")
		s.expect(2, "first missed")
		return s.status(1).Quiet
	})
	s.pass(2 * time.Second)
	s.dropCaches()
	s.fetches = 0
	probes := s.watch(link{from: 1, to: 3}, raftpb.MsgApp)
	s.forge(s.node(1), &raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: new(uint64(3)), Term: new(s.status(1).Term)})
	if s.fetches != 1 || probes.messages == 0 {
		t.Errorf("%d fetches have led to %d appends", s.fetches, probes.messages)
	}
}

func TestBacklogIsFetched(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "aaa"})
	s.refuseAppends(3, 1000, api.ErrBusy)
	s.write(1, "one", "two")
	s.dropCaches()
	s.onSend = nil
	s.holdFetches()
	s.pass(2 * sceneTick)
	s.releaseFetches()
	s.expect(3, "first one two")
	s.expectOnlyFetches()
}

func TestColdEntriesAreFetched(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "aaa"})
	state := s.leaveBehind(3, 64, largeChange)
	log := s.node(1).log
	for more := true; more; {
		var err error
		more, err = log.Reclaim()
		s.must(err)
	}
	s.awaitState(time.Second, 3, state)
	if log.Stats().ColdReads == 0 {
		t.Error("no entry was cold")
	}
	s.expectOnlyFetches()
}

func TestRelayFetchesWhatItPassesOn(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "abcb", voters: 3})
	state := s.leaveBehind(4, 24, largeChange)
	s.pass(6 * time.Second) // the gap that the learner reports pauses its relay
	s.expect(4, state)
	s.holdOnly(link{from: 1, to: 2, kind: "something else"}) // the orders
	direct := s.watch(link{from: 1, to: 4}, raftpb.MsgApp)
	s.write(1, "one", "two")
	s.dropCaches()
	s.fetches = 0
	s.holdOnly()
	s.expect(4, state+" one two")
	if direct.bytes > 0 {
		t.Errorf("%d bytes bypassed the relay", direct.bytes)
	}
	s.expectOnlyFetches()
}

func TestFollowerAcknowledgesDuringItsReplay(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "aaa"})
	s.holdFetches()
	s.restart(2)
	s.isolate(3)
	s.write(1, "new")
	s.pass(2 * sceneTick)
	s.expect(1, "first new")
	s.releaseFetches()
	s.awaitState(time.Second, 2, "first new")
	s.expectOnlyFetches()
}

// The replica would otherwise show an old state, and an old membership, for as long as its disk is full.
func TestReplayEndsAlthoughTheDiskIsFull(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "aaa"})
	s.write(1, "stored", "last")
	s.holdFetches()
	s.restart(2)
	disk := s.node(2).fs
	disk.SetCapacity(disk.Used())
	s.await(time.Minute, "the replica stalls", func() bool {
		s.write(1, sized("refused", largeChange))
		return s.status(2).DiskFull
	})
	s.releaseFetches()
	s.pass(time.Second)
	if state := s.state(2); !strings.HasPrefix(state, "first stored") {
		t.Errorf("the replica has %q", state)
	}
	disk.SetCapacity(0)
	s.awaitState(time.Minute, 2, s.state(1))
	s.expectOnlyFetches()
}

// Neighbouring entries take few reads, and a declined transfer would stall the group for an election timeout.
func TestTransferDuringACheapReplaySucceeds(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "aaa"})
	s.write(1, slices.Repeat([]string{"x"}, 2*logfetch.PieceReads)...)
	s.holdFetches()
	s.restart(2)
	s.pass(2 * sceneTick)
	s.must(s.inStep(s.node(1), func(g *Replica) { g.rn.TransferLeader(2) }))
	if s.settle(); s.leader() != s.node(2) {
		t.Errorf("the replica is %+v", s.status(2))
	}
}

// It might decline, and the group would then stall for an election timeout.
func TestLeaderPassesOverAVoterThatReplays(t *testing.T) {
	t.Parallel()
	for replays, other := range map[int]int{2: 3, 3: 2} {
		s := newDiskScene(t, layout{sites: "aaa"})
		successor := func() (to id.Replica) {
			s.must(s.inStep(s.node(1), func(g *Replica) {
				v := g.leader.view(g, g.host.LiveNodes())
				v.Centers = dataCenters(v.Nodes, g.host.Node)
				to, _ = g.leader.rebalancer.SuccessorAtShutdown(v, func(id.Node) bool { return false }, func(id.Node) bool { return true })
			}))
			return to
		}
		usual := successor()
		s.holdFetches()
		s.restart(replays)
		if s.pass(4 * sceneTick); successor() != id.Replica(other) {
			t.Errorf("while replica %d replays, the successor is %d", replays, successor())
		}
		s.releaseFetches()
		if s.pass(4 * sceneTick); successor() != usual {
			t.Errorf("after the replay of replica %d, the successor is %d, not %d", replays, successor(), usual)
		}
	}
}

// No election timeout ends in a scene, so only the start can make the replica campaign.
func TestSoleVoterLeadsAfterItsReplay(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "a"})
	s.holdFetches()
	s.restart(1)
	s.pass(2 * time.Second)
	s.releaseFetches()
	if s.leader() == nil {
		t.Error("the replica does not lead")
	}
}

// Raft panics if it gets no entries in the scan before a campaign.
func TestCampaignDuringAReplayReadsInTheStep(t *testing.T) {
	t.Parallel()
	for name, ask := range map[string]func(*diskScene){
		"a campaign": func(s *diskScene) { s.campaign(2, 3) },
		"a transfer": func(s *diskScene) {
			s.must(s.inStep(s.node(1), func(g *Replica) { g.rn.TransferLeader(2) }))
			s.settle()
		},
	} {
		s := newDiskScene(t, layout{sites: "aaa"})
		s.holdFetches()
		s.restart(2)
		s.pass(2 * sceneTick)
		if ask(s); s.leader() != s.node(2) || s.status(2).Failed {
			t.Errorf("%s: the replica is %+v", name, s.status(2))
		}
	}
}

// The replica cannot tell yet whether its log has made it a member.
func TestLearnerIsNotRetiredDuringItsReplay(t *testing.T) {
	t.Parallel()
	s := newDiskScene(t, layout{sites: "aaaa", voters: 3})
	s.holdFetches()
	s.crash(4)
	s.must(s.node(4).start())
	s.t.Cleanup(s.replica(4).host.Stop)
	s.must(s.inStep(s.node(4), func(g *Replica) {
		if _, listed := g.state.Members[id.Replica(4)]; listed {
			t.Error("the replica has applied its membership")
		}
		Retire{Ctx: t.Context(), UnlessMember: true}.serve(g, func(retired bool, err error) {
			if retired || err != nil {
				t.Errorf("retired: %v, %v", retired, err)
			}
		})
	}))
}
