//go:build system

package timed_test

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// expectExport has node 3 ask all nodes for an export, which must fail.
func (c *cluster) expectExport(why string, noQuorum bool) {
	c.t.Helper()
	var hints []id.Node
	for _, n := range c.Nodes {
		hints = append(hints, n.ID)
	}
	_, err := c.Nodes[3].Host.Export(c.ctx(), c.status(0).Group, hints, nil)
	if err == nil || errors.Is(err, api.ErrNotLeader) != noQuorum {
		c.t.Errorf("%s: %v", why, err)
	}
}

func TestExportBesideUnreachableNodes(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.roles()
		c.Nodes[3].Start()
		time.Sleep(time.Second)
		for i := range 3 {
			c.isolate(i)
		}
		c.Nodes[4].Start()
		c.expectExport("the holders are unreachable", true)
	})
}

func TestExportOfUnreadableSnapshots(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		k := c.subscribe(0, 0)
		for range 25 {
			k.after(0)
		}
		for i, n := range c.Nodes[:3] {
			c.Wait(2*time.Minute, "a snapshot", func() bool { return c.status(i).Snapshot.Commits > 0 })
			defer n.FS.SetFault(nil)
		}
		for _, n := range c.Nodes[:3] {
			n.FS.SetFault(func(op memfs.Op, name string, _, _ int64) error {
				if op == memfs.OpOpen && strings.HasPrefix(name, "snapshots") {
					return fs.ErrPermission
				}
				return nil
			})
		}
		c.Nodes[3].Start()
		c.expectExport("there is a quorum, and node 4 is down", false)
		c.Nodes[1].Stop()
		c.Nodes[2].Stop()
		c.expectExport("there is no quorum", true)
	})
}
