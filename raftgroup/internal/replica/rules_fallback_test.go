package replica

import (
	"io/fs"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

func shortTail(c *hostenv.Config) { c.CompactionTail = 1 }

// takeSoleSnapshot produces a snapshot on node 1, and checks that no other node takes it.
func (s *scene) takeSoleSnapshot() {
	s.t.Helper()
	s.requestSnapshot()
	s.state(1)
	s.pass(time.Second)
	for _, n := range s.nodes {
		if has := s.status(n.n).Snapshot.Index > 0; has != (n.n == 1) {
			s.t.Fatalf("node %d has the snapshot: %t", n.n, has)
		}
	}
}

// soleHolderScene has a snapshot that is large enough for the other two sites to skip it.
func soleHolderScene(t *testing.T) *scene {
	t.Helper()
	s := newScene(t, layout{sites: "abc", tune: shortTail})
	s.write(1, sized("large", 1<<20))
	s.takeSoleSnapshot()
	return s
}

func (s *scene) restartWithoutSnapshot() {
	s.t.Helper()
	s.must(s.node(1).fs.Rename("snapshots", "lost"))
	s.restart(1)
	s.pass(5 * time.Second)
}

// Only nodes 1 and 2 have a committed change, and node 2 fails.
func TestFallbackKeepsAcknowledgedEntries(t *testing.T) {
	t.Parallel()
	s := soleHolderScene(t)
	s.holdOnly(link{to: 3})
	s.write(1, "new")
	s.expect(1, "first large new")
	s.crash(2)
	s.restartWithoutSnapshot()
	s.loseHeld()
	s.holdOnly()
	if s.campaign(3); s.status(3).IsLeader {
		t.Fatal("node 3 was elected without a committed change")
	}
	s.elect(1)
	s.awaitState(time.Second, 3, "first large new")
	s.awaitState(time.Second, 1, "first large new")
}

// Nodes 2 and 3 campaign for the same term. Node 1 elects the first, and gets the other's request after its fallback.
func TestFallbackKeepsTheVote(t *testing.T) {
	t.Parallel()
	s := soleHolderScene(t)
	s.restart(1)
	s.holdOnly(link{from: 2, to: 3}, link{from: 3, to: 2}, link{kind: "appends"})
	var request *parcel
	s.onSend = func(p *parcel) error {
		if p.from == 3 && p.to == 1 && p.raft.GetType() == raftpb.MsgVote {
			request, p.pinned = p, true
		}
		return nil
	}
	s.campaign(3)
	s.elect(2)
	s.holdOnly(link{from: 2}, link{to: 2})
	s.restartWithoutSnapshot()
	answers := s.watch(link{from: 1, to: 3}, raftpb.MsgVoteResp)
	s.hand(request)
	s.settle()
	if answers.messages == 0 {
		t.Fatal("node 1 does not answer")
	}
	if s.status(3).IsLeader {
		t.Errorf("node 2 leads term %d, and node 3 leads term %d", s.status(2).Term, s.status(3).Term)
	}
}

// The log before the lost snapshot is gone. The replica must go on waiting for that file, which may return.
func TestNoFallbackAcrossCompactedLog(t *testing.T) {
	t.Parallel()
	s := newScene(t, layout{sites: "aaa", tune: shortTail})
	for _, n := range s.nodes[1:] {
		n.fs.SetFault(func(_ memfs.Op, name string, _, _ int64) error {
			if strings.Contains(name, "snapshots") {
				return fs.ErrPermission
			}
			return nil
		})
	}
	s.takeSoleSnapshot()
	s.restartWithoutSnapshot()
	s.must(s.node(1).fs.RemoveAll("snapshots"))
	s.must(s.node(1).fs.Rename("lost", "snapshots"))
	s.restart(1)
	s.elect(2, 3)
	s.write(2, "new")
	s.awaitState(time.Second, 1, "first new")
}
