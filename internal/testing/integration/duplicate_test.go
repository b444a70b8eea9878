//go:build system

package integration

import (
	"encoding/json"
	"errors"
	"path"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// maxFileBytes exceeds the size of every file in a data directory.
const maxFileBytes = 128 << 20

// imagedCluster is three subscribed nodes, each on an address of its own, with one committed line.
type imagedCluster struct {
	t     *testing.T
	cfgs  []*copycat.Config
	nodes []copycat.CopyCat
	lists []*nodetest.List
}

func newImagedCluster(t *testing.T) *imagedCluster {
	c := &imagedCluster{t: t, nodes: make([]copycat.CopyCat, 3), lists: make([]*nodetest.List, 3)}
	for i := range c.nodes {
		cfg := testConfig(t, "")
		if cfg.Hostname = nodetest.OwnHost(); i > 0 {
			cfg.PeersToContact = []string{c.nodes[0].Status().GossipAddress}
		}
		c.cfgs = append(c.cfgs, cfg)
		c.nodes[i] = start(t, cfg)
	}
	for i, n := range c.nodes {
		waitStatus(t, n, "three nodes alive", func(s copycat.Status) bool { return alive(s) == 3 })
		c.lists[i] = newList(t, n, sampleID)
	}
	c.write(0, "first")
	for _, n := range c.nodes {
		waitStatus(t, n, "three voters everywhere", func(s copycat.Status) bool {
			return len(s.Structures) == 2 && !slices.ContainsFunc(s.Structures, func(g copycat.StructureStatus) bool { return !hasVoters(g, 3) })
		})
	}
	return c
}

// write commits a line through node i, and waits until all running nodes have it.
func (c *imagedCluster) write(i int, line string) {
	c.t.Helper()
	c.lists[i].Propose <- []byte(line)
	for _, l := range c.lists {
		if l != nil {
			l.Wait(line, func(lines []string) bool { return slices.Contains(lines, line) })
		}
	}
}

func (c *imagedCluster) stop(i int) {
	c.nodes[i].Shutdown()
	<-c.lists[i].Done
	c.lists[i] = nil
}

func (c *imagedCluster) start(i int) {
	c.nodes[i] = start(c.t, c.cfgs[i])
	c.lists[i] = newList(c.t, c.nodes[i], sampleID)
}

// image copies the directory of a stopped node, for another address.
func (c *imagedCluster) image(i int) *copycat.Config {
	cfg := testConfig(c.t, "")
	cfg.Hostname = nodetest.OwnHost()
	copyTree(c.t, diskOf(c.t, c.cfgs[i]), c.cfgs[i].CopyCatDataDir, diskOf(c.t, cfg), cfg.CopyCatDataDir)
	editIdentity(c.t, cfg, func(i *datadir.Identity) { i.CopyCatPort, i.GossipPort = 0, 0 }) // where loopback has one address only
	return cfg
}

// copyTree copies a directory or a file to another file system.
func copyTree(t *testing.T, from vfs.FS, source string, to vfs.FS, target string) {
	t.Helper()
	names, err := from.List(source)
	if err != nil { // it is a file
		data, err := vfs.ReadFile(from, source, maxFileBytes)
		noErrors(t, err)
		noErrors(t, vfs.ReplaceFile(to, target, ".copy", data))
		return
	}
	noErrors(t, to.MkdirAll(target))
	for _, name := range names {
		copyTree(t, from, path.Join(source, name), to, path.Join(target, name))
	}
}

func editIdentity(t *testing.T, cfg *copycat.Config, edit func(*datadir.Identity)) {
	t.Helper()
	name := path.Join(cfg.CopyCatDataDir, datadir.IdentityFile)
	var i datadir.Identity
	data, err := vfs.ReadFile(diskOf(t, cfg), name, maxFileBytes)
	if err == nil {
		err = json.Unmarshal(data, &i)
	}
	if edit(&i); err == nil {
		data, err = json.Marshal(&i)
	}
	if err == nil {
		err = vfs.ReplaceFile(diskOf(t, cfg), name, ".edited", data)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func conflicted(s copycat.Status, kind copycat.ConditionKind, severity copycat.Severity, cause error) bool {
	return slices.ContainsFunc(s.Conditions, func(c copycat.Condition) bool {
		return c.Kind == kind && c.Severity == severity && errors.Is(c.Cause, cause)
	})
}

func TestCopiesAreRefused(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newImagedCluster(t)
		var images []*copycat.Config
		for i := range c.nodes {
			c.stop(i)
			images = append(images, c.image(i))
			c.start(i)
		}
		for i, edit := range []func(*datadir.Identity){
			func(i *datadir.Identity) { i.Incarnation += 10 },
			func(i *datadir.Identity) { i.Incarnation = 0 },
			func(i *datadir.Identity) { i.Addresses = nil }, // as the first release wrote it
		} {
			waitStatus(t, c.nodes[i], "three nodes alive", func(s copycat.Status) bool { return alive(s) == 3 })
			editIdentity(t, images[i], edit)
			copied, err := newNode(t, images[i])
			switch {
			case err == nil: // the machine was too slow for the check at the start
				t.Cleanup(copied.Shutdown)
				waitStatus(t, copied, "the copy is refused", func(s copycat.Status) bool {
					return conflicted(s, copycat.ConditionDuplicateNode, copycat.SeverityCritical, copycat.ErrDuplicateNode)
				})
			case !errors.Is(err, copycat.ErrDuplicateNode):
				t.Fatal(err)
			}
			waitStatus(t, c.nodes[i], "the original reports the copy", func(s copycat.Status) bool {
				return conflicted(s, copycat.ConditionDuplicateNode, copycat.SeverityWarning, copycat.ErrDuplicateNode)
			})
			c.write(i, "after copy "+images[i].Hostname+images[i].CopyCatDataDir)
			if got := c.nodes[i].Status().Incarnation; got != 2 {
				t.Errorf("original %d has incarnation %d", i, got)
			}
		}
	})
}

// The copy starts while its original is down, which looks like a move.
func TestOriginalIsReadmitted(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newImagedCluster(t)
		c.stop(2)
		image := c.image(2)
		editIdentity(t, image, func(i *datadir.Identity) { i.Incarnation += 10 })
		copied := start(t, image)
		at := copied.Status().GossipAddress
		for _, n := range c.nodes[:2] {
			waitStatus(t, n, "the copy is admitted", func(s copycat.Status) bool {
				return slices.ContainsFunc(s.Nodes, func(o copycat.NodeStatus) bool { return o.Alive && o.GossipAddress == at })
			})
		}
		if err := copied.WaitHealthy(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.lists[2] = newList(t, copied, sampleID)
		c.write(2, "acknowledged by the copy") // the original's replica will lack it
		original := start(t, c.cfgs[2])
		waitStatus(t, original, "the original is refused", func(s copycat.Status) bool {
			return conflicted(s, copycat.ConditionDuplicateNode, copycat.SeverityCritical, copycat.ErrDuplicateNode)
		})
		waitStatus(t, copied, "the copy reports the original", func(s copycat.Status) bool {
			return conflicted(s, copycat.ConditionDuplicateNode, copycat.SeverityWarning, copycat.ErrDuplicateNode)
		})
		copied.Shutdown()
		waitStatus(t, original, "the original is readmitted", func(s copycat.Status) bool {
			return s.Incarnation > 12 && !conflicted(s, copycat.ConditionDuplicateNode, copycat.SeverityCritical, copycat.ErrDuplicateNode)
		})
		c.lists[2] = newList(t, original, sampleID)
		c.write(2, "readmitted")
		nodetest.SameLists(t, c.lists...)
	})
}

// A node whose incarnation went backwards moves past what its peers have seen, durably.
func TestIncarnationIsRaised(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newImagedCluster(t)
		c.stop(2)
		editIdentity(t, c.cfgs[2], func(i *datadir.Identity) { i.Incarnation = 40 })
		c.start(2)
		c.write(2, "as 41")
		c.stop(2)
		editIdentity(t, c.cfgs[2], func(i *datadir.Identity) { i.Incarnation = 1 })
		c.start(2)
		c.write(2, "restored")
		waitStatus(t, c.nodes[0], "the session of incarnation 41 has ended", func(s copycat.Status) bool {
			g, _ := structure(s, sampleID)
			return g.Sessions == 3
		})
		if s := c.nodes[2].Status(); s.Incarnation != 42 || conflicted(s, copycat.ConditionDuplicateNode, copycat.SeverityWarning, copycat.ErrDuplicateNode) {
			t.Errorf("incarnation %d, conditions %v", s.Incarnation, s.Conditions)
		}
		c.stop(2)
		if got := start(t, c.cfgs[2]).Status().Incarnation; got != 43 {
			t.Errorf("the next start has incarnation %d", got)
		}
	})
}

// All nodes restart, each at the address that another one had.
func TestNodesRotateAddresses(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newImagedCluster(t)
		hosts, before := make([]string, 3), make([]copycat.Status, 3)
		for i, n := range c.nodes {
			hosts[i], before[i] = c.cfgs[i].Hostname, n.Status()
		}
		for i := range c.nodes {
			c.stop(i)
		}
		for i, cfg := range c.cfgs {
			next := (i + 1) % 3
			cfg.Hostname, cfg.CopyCatPort, cfg.GossipPort = hosts[next], nodetest.PortIn(t, before[next].CopyCatAddress), nodetest.PortIn(t, before[next].GossipAddress)
			cfg.PeersToContact = []string{before[0].GossipAddress, before[1].GossipAddress, before[2].GossipAddress}
			c.start(i)
		}
		for i, n := range c.nodes {
			c.write(i, "moved "+before[i].NodeID)
			found := slices.DeleteFunc(n.Status().Conditions, func(c copycat.Condition) bool {
				return c.Kind != copycat.ConditionDuplicateNode && c.Kind != copycat.ConditionWrongCluster && c.Kind != copycat.ConditionWrongNode
			})
			if len(found) > 0 {
				t.Errorf("node %d reports %v", i, found)
			}
		}
	})
}

func TestBothSidesReportWrongCluster(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		cfg := testConfig(t, "")
		start(t, cfg).Shutdown()
		contacted := start(t, testConfig(t, ""))
		cfg.PeersToContact = []string{contacted.Status().GossipAddress}
		dialer := start(t, cfg)
		waitStatus(t, dialer, "the dialer reports it", func(s copycat.Status) bool {
			return conflicted(s, copycat.ConditionWrongCluster, copycat.SeverityWarning, copycat.ErrWrongCluster) && s.WrongCluster != nil
		})
		waitStatus(t, contacted, "the other side reports it", func(s copycat.Status) bool {
			return conflicted(s, copycat.ConditionWrongCluster, copycat.SeverityWarning, copycat.ErrWrongCluster)
		})
		contacted.Shutdown()
		waitStatus(t, dialer, "the condition clears", func(s copycat.Status) bool { return len(s.Conditions) == 0 })
	})
}
