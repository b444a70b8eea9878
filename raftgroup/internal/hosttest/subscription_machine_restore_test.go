package hosttest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestRestoreUnderAnotherReplica: a state machine lags and is to load a snapshot, which fails. Before that is tried again its
// replica is replaced, by one whose snapshot is older than the state machine's state, or that has none.
// A state that is whole stays; one that Restore has touched is made anew from what there is.
func TestRestoreUnderAnotherReplica(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for name, story := range map[string]restoreStory{
		"whole, an older snapshot":   {olderSnapshot: true},
		"whole, no snapshot":         {},
		"touched, an older snapshot": {olderSnapshot: true, touched: true},
		"touched, no snapshot":       {touched: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, story.run)
		})
	}
}

type restoreStory struct {
	olderSnapshot bool // the leader has one
	touched       bool // it is Restore that fails, and not the opening of the file
}

func (story restoreStory) run(t *testing.T) {
	c := rig.New(t, 2, 1)
	leader, n, net := c.Nodes[0], c.Nodes[1], &faultyNet{}
	c.Tune = func(cfg *raftgroup.Config) {
		cfg.CompactionTail = 1
		if cfg.Node == leader.ID {
			net.Network, cfg.Network = cfg.Network, net
		}
	}
	s := c.Born(rig.Structure(9), 1, api.Options{Voters: 1, SnapshotEntries: 100})
	join := func() {
		if err := n.Host.Join(s, leader.ID); err != nil {
			t.Fatal(err)
		}
		c.Wait(time.Minute, "a learner", func() bool { g, ok := n.Host.Group(s); return ok && g.Status().Role == "learner" })
	}
	join()
	fast := newLedger(t).subscribe(n, s)
	propose := func(changes int) {
		for range changes {
			if _, err := fast.sub.ProposeAndWait(t.Context(), fmt.Append(nil, fast.count())); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	propose(1)
	time.Sleep(10 * time.Minute) // until the log is not kept for the new replica any more
	slow := newLedger(t).subscribe(n, s)
	held := func(n *rig.Node) int { return int(n.Host.Groups()[0].Snapshot.Commits) }
	if story.olderSnapshot {
		propose(140)
		c.Wait(time.Minute, "a snapshot on the leader", func() bool { return held(leader) > 0 })
	}
	net.onFetch(func(context.Context, id.Node, grouppb.FetchRequest) (io.ReadCloser, error) {
		return nil, errors.New("the WAN is slow")
	})
	propose(10)
	gate := make(chan struct{})
	slow.holdAt(gate)
	propose(400)
	if err := fast.sub.Unsubscribe(t.Context()); err != nil { // it would make newer snapshots
		t.Fatal(err)
	}

	if story.touched {
		slow.failRestores(1)
	} else {
		var opened atomic.Int32 // the first time is delivery's look whether there is a snapshot
		n.FS.SetFault(func(op memfs.Op, name string, _, _ int64) error {
			if op == memfs.OpOpen && strings.HasSuffix(name, ".snap") && opened.Add(1) == 2 {
				return syscall.EMFILE
			}
			return nil
		})
	}
	close(gate)
	for err := range slow.sub.Errors() {
		if !errors.Is(err, api.ErrSlowConsumer) {
			break // the load has failed
		}
	}
	if has := slow.count(); has <= held(leader) || has >= held(n) {
		t.Fatalf("the state machine has %d changes, the snapshots %d and %d", has, held(leader), held(n))
	}
	if err := removeReplica(n.Host, s); err != nil {
		t.Fatal(err)
	}
	join()
	c.Wait(time.Minute, "all changes", func() bool { return slow.count() == fast.count() })
	sameLedgers(t, fast, slow)
	if restored := slow.restores() > 0; restored != story.touched {
		t.Errorf("restored: %v", restored)
	}
}
