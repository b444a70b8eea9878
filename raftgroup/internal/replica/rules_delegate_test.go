package replica

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// A pod may ask its delegate for a snapshot before the leader has reached that one. If it did not wait, the snapshot
// would cross the WAN twice.
func TestLaggingDelegateIsAwaitedUntilItHasLostTheQuorum(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa", tune: func(c *hostenv.Config) { c.ElectionTicks = 10 }})
	s.isolate(3)
	s.write(1, "missed")
	s.requestSnapshot()
	s.expect(1, "first missed")
	s.await(time.Second, "a snapshot", func() bool { return s.status(1).Snapshot.Index > 0 })
	isAwaited := func() (pending bool) {
		s.must(s.inStep(s.node(3), func(g *Replica) {
			prefetch{s.status(1).Snapshot}.serve(g, func(answer bool, _ error) { pending = answer })
		}))
		return pending
	}
	if !isAwaited() {
		t.Error("the neighbors do not wait for a delegate that is about to catch up")
	}
	s.await(time.Minute, "the loss of the quorum", func() bool { return s.status(3).QuorumLost })
	if isAwaited() {
		t.Error("the neighbors wait for a delegate that is cut off")
	}
}
