//go:build system

package procrig

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
	"github.com/copycat-replication/copycat/internal/testing/released"
)

// TestReleaseRollbackOfReplacedMachines replaces every machine by an empty one with this build. The program keeps
// leases alive and grows a store with short TTLs. The release must then restore a new backup and take over every node,
// in the middle of a stalled move. A second upgrade is finalized.
func TestReleaseRollbackOfReplacedMachines(t *testing.T) {
	long.Only(t)
	old, level := releaseBinary(t, lastRelease), released.Last().Level
	t.Parallel()
	r := New(t, Options{SharedKey: true, DataCenters: []string{"dc1", "dc2", "dc3", "dc1", "dc2", "dc3"}, Seed: newSeed()})
	u := &upgrade{t: t, rig: r}
	retired, nodes := r.Nodes[:3], r.Nodes[3:]
	for _, n := range retired {
		n.Binary = old
		n.Start()
	}
	r.AwaitAlive(3)
	u.callLevel2(retired[0], "configure")
	u.writeAndKeepAlive(retired[0])
	for i, n := range nodes {
		n.Start()
		r.AwaitAlive(4)
		if err := retired[i].Leave(2 * time.Minute); err != nil {
			t.Fatal(err)
		}
		u.writeAndKeepAlive(n)
	}
	u.useStore("status", nodes...)
	u.useStore("fill", nodes[0])
	u.growStore(nodes[1])
	u.expectRollbackLevel(nodes[0], level)
	backup := restoreRequest{Backup: u.saveBackup(nodes[2]), Dir: t.TempDir(), Labels: u.labels}

	target := u.stallMove(nodes)
	for _, n := range nodes {
		n.Kill()
	}
	r.Net.SetAll(netproxy.Link{})
	for _, n := range nodes {
		n.Binary = old
		n.Start()
	}
	r.AwaitAlive(3)
	u.useStore("status", nodes...)
	r.Wait(2*time.Minute, "the release to finish the move", func() (bool, string) {
		a := u.useStore("status", nodes[0])
		return a.Settled == target, fmt.Sprint(a)
	})
	u.useStore("check permanent", nodes...)
	u.writeAndKeepAlive(nodes[0])
	if failure, err := Call[string](nodes[0].Process(), "restore", backup); err != nil || failure != "" {
		t.Errorf("the release restores the new backup: %v %s", err, failure)
	}

	for _, n := range nodes {
		n.WaitHealthy(2 * time.Minute)
		n.Terminate()
		n.Binary = ""
		n.Start()
		r.AwaitAlive(3)
		u.useStore("status", n)
		u.growStore(nodes[0])
	}
	u.expectRollbackLevel(nodes[0], level)
	u.finalize(nodes[1])
	u.growStore(nodes[2])
	r.Wait(time.Minute, "the automatic raises", func() (bool, string) {
		u.callLevel2(nodes[2], "keep alive")
		var raised []string
		for _, s := range u.survey(nodes[0]).Structures {
			if s.Level != nil && *s.Level >= 3 {
				raised = append(raised, s.Name)
			}
		}
		text := strings.Join(raised, " ")
		return strings.Contains(text, "leased") && strings.Contains(text, "sessions"), text
	})
}

func (u *upgrade) writeAndKeepAlive(n *Node) {
	u.t.Helper()
	u.labels = append(u.labels, fmt.Sprintf("%03d", len(u.labels)))
	u.callLevel2(n, "write", u.labels[len(u.labels)-1])
	u.callLevel2(n, "keep alive")
	if err := u.callLevel2(n, "read").Contents.Check(u.labels); err != nil {
		u.t.Fatalf("node %d: %v", n.Number, err)
	}
}

// useStore returns the answer of the last node.
func (u *upgrade) useStore(action string, nodes ...*Node) (a storeAnswer) {
	u.t.Helper()
	for _, n := range nodes {
		var err error
		if a, err = Call[storeAnswer](n.Process(), "store", action); err != nil || a.Err != "" {
			u.rig.dump()
			u.t.Fatalf("node %d: store: %s: %v %s", n.Number, action, err, a.Err)
		}
	}
	return a
}

// growStore adds a shard while keys are about to expire.
func (u *upgrade) growStore(n *Node) {
	u.t.Helper()
	for _, action := range []string{"refresh", "grow", "check expiring", "check permanent"} {
		u.useStore(action, n)
	}
}

// stallMove begins to add a shard over slow links, and cuts them while keys move. It returns the new number of shards.
// The status shares those links, so a whole move can pass between two answers. The next shard is then tried.
func (u *upgrade) stallMove(nodes []*Node) int {
	u.t.Helper()
	for range 4 {
		if target, stalled := u.tryStallMove(nodes); stalled {
			return target
		}
		u.rig.Net.SetAll(netproxy.Link{})
	}
	u.t.Fatal("every move has ended before the cut")
	return 0
}

func (u *upgrade) tryStallMove(nodes []*Node) (target int, stalled bool) {
	u.t.Helper()
	r, target := u.rig, u.useStore("refresh", nodes[0]).Target+1
	r.Net.SetAll(netproxy.Link{Rate: 64 << 10}) // the move has over half a megabyte
	grown, process := make(chan struct{}), nodes[0].Process()
	go func() {
		defer close(grown)
		_, _ = Call[storeAnswer](process, "store", "grow") // the process is killed before it answers
	}()
	u.t.Cleanup(func() { <-grown })
	var seen storeAnswer
	r.Wait(2*time.Minute, "the first keys to arrive", func() (bool, string) {
		seen = u.useStore("status", nodes[1])
		return seen.Shards == target && seen.Arrived > 0, fmt.Sprint(seen)
	})
	if seen.Settled == target {
		return target, false
	}
	r.Net.SetAll(netproxy.Link{Cut: true})
	r.Wait(time.Minute, "the loss of the quorum", func() (bool, string) {
		st, err := nodestatus.Ask(u.t.Context(), nodes[1].Dir)
		for _, s := range st.Structures {
			runs := len(s.Members) > 0 // a replica that has lost a race to create the shard has none
			if runs && !s.QuorumLost && s.Parent != "" && strings.Contains(s.Name, "sessions") && !s.Quiet {
				return false, s.Name
			}
		}
		return err == nil, fmt.Sprint(err)
	})
	return target, u.useStore("status", nodes[1]).Settled < target
}

func (u *upgrade) survey(n *Node) clusterstatus.Cluster {
	u.t.Helper()
	c, err := nodestatus.GetCluster.Call(u.t.Context(), n.Dir, struct{}{})
	if err != nil {
		u.t.Fatal(err)
	}
	return c
}

func (u *upgrade) finalize(n *Node) {
	u.t.Helper()
	if _, err := nodestatus.ChangeUpgrade.Call(u.t.Context(), n.Dir, nodestatus.UpgradeChange{Finalize: true}); err != nil {
		u.t.Fatal(err)
	}
}

// expectRollbackLevel takes the level of the release that founded the cluster.
func (u *upgrade) expectRollbackLevel(n *Node, level uint32) {
	u.t.Helper()
	if got := u.survey(n).Upgrade; got.RollbackLevel != level || got.FinalLevel > level {
		u.t.Fatalf("%+v, want a rollback to level %d", got, level)
	}
}

func (u *upgrade) saveBackup(n *Node) (file string) {
	u.t.Helper()
	file = filepath.Join(u.t.TempDir(), "backup")
	stream, err := nodestatus.Backup.Open(u.t.Context(), n.Dir, nodestatus.BackupRequest{}, nil)
	if err != nil {
		u.t.Fatal(err)
	}
	data, err := io.ReadAll(stream)
	if err := errors.Join(err, stream.Close(), os.WriteFile(file, data, 0o600)); err != nil {
		u.t.Fatal(err)
	}
	return file
}
