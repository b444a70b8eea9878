package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

const (
	largeChange     = 32 << 10  // too large for a repeated probe
	oversizedChange = 256 << 10 // too large to share an append
)

// A deposed leader becomes a relay while its log still ends in entries that were never committed. It has
// acknowledged an empty probe, so the new leader asks it to pass on the entries at those indexes.
func TestRelayPassesOnNoEntriesOfAnotherTerm(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abca", voters: 3})
	s.isolate(1)
	s.write(1, "lost", "lost", "lost")
	s.holdOnly(link{to: 1, kind: "appends"}, link{to: 4, kind: "appends"}, link{from: 1, kind: "proposals"})
	s.elect(2, 3)
	s.write(2, sized("new", largeChange))
	s.cuts = nil
	s.pass(time.Second)
	s.loseHeld()

	s.node(1).still = true
	direct := s.watch(link{from: 2, to: 4}, raftpb.MsgApp)
	s.holdOnly(link{from: 1, kind: "proposals"})
	s.pass(2 * sceneTick)
	if direct.messages == 0 || direct.bytes > 0 {
		t.Fatalf("the learner was sent %+v directly, want only empty probes", *direct)
	}
	s.expect(4, "first")
	s.node(1).still = false
	s.awaitState(5*time.Second, 4, "first new")
}

// A relay is silent while its group is quiesced. That must not send the next changes across the WAN twice.
func TestRelayIsUsedAfterQuiescence(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abcb", voters: 3, tune: func(c *hostenv.Config) { c.ElectionTicks, c.QuietAfter = 10, time.Second }})
	s.await(time.Minute, "quiescence", func() bool { return s.status(1).Quiet })
	s.pass(2 * time.Second)
	direct := s.watch(link{from: 1, to: 4}, raftpb.MsgApp)
	s.holdOnly(link{to: 1})
	s.write(1, "one", "two")
	s.holdOnly()
	if direct.bytes > 0 {
		t.Errorf("%d bytes bypassed the relay", direct.bytes)
	}
	s.expect(4, "first one two")
}

// The append to the relay fails. The learner's append, in the same step, must not wait there for its entries.
func TestUnreachableRelayIsBypassedAtOnce(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "abcb", voters: 3})
	s.refuseAppends(2, 1, errOffStage)
	s.holdOnly(link{from: 1, to: 2}, link{from: 4}) // the learner cannot report a gap
	s.write(1, sized("new", largeChange))
	s.expect(4, "first new")
}

// A follower has a change that exceeds an append's size limit, but its acknowledgement is late and the connection
// breaks. Even the first probe must not carry that change again.
func TestFirstProbeCarriesNoOversizedEntry(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa"})
	s.holdOnly(link{kind: "answers"})
	s.write(1, sized("large", oversizedChange))
	s.refuseAppends(3, 1, errOffStage)
	s.write(2, "small")
	probes := s.watch(link{from: 1, to: 3}, raftpb.MsgApp)
	s.pass(3 * sceneTick)
	if probes.messages == 0 || probes.bytes > 0 {
		t.Errorf("the follower was sent %+v, want only empty probes", *probes)
	}
	s.holdOnly()
	s.awaitState(time.Second, 3, "first large small")
}
