package whole

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

var machinesCount = flag.Uint64("whole.machines", 0, "the number of seeds of TestMachines; 0 means a few")

const (
	machinesRounds = 3
	machinesMap    = "ledger"
	// machinesReview is how long the cluster may take to write off a node that is down and in no group.
	machinesReview = 45 * time.Second
	// machinesApart separates two starts, because a machine that starts together with another one is not its successor.
	machinesApart = 15 * time.Second
)

// TestMachines drains, replaces, adds and retires the machines of two sites, and mounts their volumes late. After each
// command it destroys a node or the primary site. No acknowledged write may vanish, except those that the standby had not confirmed.
func TestMachines(t *testing.T) {
	long.Medium(t)
	liveSeeds(t, cmp.Or(*machinesCount, long.Size[uint64](1, 4)), func(t *testing.T, seed uint64) {
		layout := liveLayout{
			Nodes:   virtual.Pick(virtual.Rand(seed, "layout"), "aabb", "aaabb", "aaabb", "aabbb"),
			Profile: copycat.LAN, Latency: 2 * time.Millisecond, ReplaceAfter: 30 * time.Second, AwaitOtherSite: 2 * time.Minute,
		}
		named := seed%4 != 0
		if named {
			layout.ReplaceAfter = 90 * time.Second // time for several takeovers
		}
		liveSimulate(t, seed, layout, func(g *liveRig) {
			m := &machinesRun{liveRig: g, primary: "a", standby: "b", down: -1, named: named, acknowledged: liveKeys{}}
			m.machines = g.where(func(int) bool { return true })
			for _, node := range m.machines {
				m.name(node)
			}
			m.run()
		})
	})
}

// machinesRun is one seed of TestMachines. It ends with the first violation that leaves the cluster in an unknown state.
type machinesRun struct {
	*liveRig
	primary, standby string // standby is empty once it has been retired or promoted
	machines         []int  // that belong to the cluster
	down             int    // one of them that is stopped for this round, or -1
	destroyed        []int  // without a Leave, so the cluster may still wait for them
	named            bool   // the machines have a NodeName, so a successor can skip ReplaceAfter
	lastAdded        time.Time
	// confirmed are the acknowledged keys that a promotion must keep.
	acknowledged, confirmed liveKeys
}

func (m *machinesRun) run() {
	m.require(m.start(m.machines...) && m.wait(m.machines...))
	m.do("setting the primary site returns", func(ctx context.Context) error {
		return copycat.SetPrimaryDataCenter(ctx, m.c.Node(0), m.primary)
	})
	for range machinesRounds {
		m.write()
		m.settle()
		time.Sleep(machinesApart)
		m.draw(
			liveStep{3, m.drain}, liveStep{3, m.replace}, liveStep{2, m.stray}, liveStep{2, m.retireStandby}, liveStep{2, m.moveStandby},
			liveStep{6, m.lateVolumes},
		)
		if m.chance(0.5) {
			m.write()
		}
		// Without a standby, two nodes have one voter.
		hasThreeVoters := len(m.machines) >= 3
		m.draw(
			liveStep{liveIf(hasThreeVoters, 1), m.destroyNode},
			liveStep{liveIf(m.standby != "", 2), m.destroyPrimary},
			liveStep{liveIf(!hasThreeVoters, 1), m.restartStopped},
		)
		m.audit()
		if m.standby == "" {
			m.standby = m.addSite()
		}
	}
	m.settle()
}

func (m *machinesRun) require(ok bool) {
	if !ok {
		m.t.FailNow()
	}
}

func (m *machinesRun) do(invariant string, f func(context.Context) error) {
	if err := m.retry(liveHealing, f); err != nil {
		m.violated(invariant, "%v", err)
		m.t.FailNow()
	}
}

func (m *machinesRun) siteOf(node int) string { return m.c.Config(node).DataCenter }

// running returns the running machines of a site.
func (m *machinesRun) running(site string) []int {
	return slices.DeleteFunc(slices.Clone(m.machines), func(node int) bool { return m.siteOf(node) != site || !m.runs(node) })
}

func (m *machinesRun) anyIn(site string) int { return virtual.Pick(m.r, m.running(site)...) }
func (m *machinesRun) anySite() string       { return virtual.Pick(m.r, m.primary, m.standby, m.standby) }

func (m *machinesRun) write() {
	key, cc := m.unique("key"), m.c.Node(m.anyIn(m.primary))
	m.do("a write succeeds", func(ctx context.Context) error { return m.put(ctx, cc, machinesMap, key) })
	m.acknowledged[key] = true
}

// settle ends all drains, and waits until a node or the primary site can be lost.
func (m *machinesRun) settle() {
	m.undrainAll()
	m.confirm()
	m.require(m.wait(m.machines...))
}

func (m *machinesRun) undrainAll() {
	for _, node := range m.machines {
		m.setDrain(node, nodestatus.DrainRequest{Undo: true})
	}
}

func (m *machinesRun) confirm() {
	cc := m.c.Node(m.anyIn(m.primary))
	for _, node := range slices.Concat(m.running(m.primary), m.running(m.standby)) {
		m.do("two sites have a standby", func(ctx context.Context) error {
			return copycat.AwaitStandby(ctx, m.c.Node(node), copycat.NamedID(machinesMap))
		})
	}
	m.do("a read succeeds", func(ctx context.Context) (err error) {
		m.confirmed, err = m.keys(ctx, cc, machinesMap)
		return err
	})
}

// mayStopOne stops a machine until the round's loss has happened.
func (m *machinesRun) mayStopOne() {
	if m.chance(0.4) {
		m.down = m.anyIn(m.anySite())
		m.end(m.down)
		m.pause(0, 70*time.Second)
	}
}

func (m *machinesRun) restartStopped() {
	if slices.Contains(m.machines, m.down) {
		m.require(m.start(m.down))
	}
	m.down = -1
}

func (m *machinesRun) name(node int) {
	if m.named {
		m.c.Config(node).NodeName = virtual.DefaultName(node)
	}
}

// add starts a new machine in a site.
func (m *machinesRun) add(site string) int {
	node := m.c.Add(func(_ int, cfg *copycat.Config) {
		cfg.DataCenter, cfg.Profile, cfg.ReplaceAfter, cfg.AwaitOtherSite = site, m.Profile, m.ReplaceAfter, m.AwaitOtherSite
	})
	m.name(node)
	m.lastAdded = time.Now()
	m.machines = append(m.machines, node)
	m.require(m.start(node))
	return node
}

func (m *machinesRun) addSite() string {
	site := m.unique("site")
	m.c.Note("-- add %s", site)
	for range virtual.Pick(m.r, 2, 3) {
		m.add(site)
	}
	return site
}

func (m *machinesRun) destroy(nodes ...int) {
	m.destroyed = append(m.destroyed, nodes...)
	m.wipe(nodes...)
}

func (m *machinesRun) wipe(nodes ...int) {
	for _, node := range nodes {
		m.c.Wipe(node)
	}
	m.machines = slices.DeleteFunc(m.machines, func(node int) bool { return slices.Contains(nodes, node) })
}

// destroySite includes a machine that is stopped.
func (m *machinesRun) destroySite(site string) {
	m.c.Note("-- destroy site %s", site)
	m.destroy(slices.DeleteFunc(slices.Clone(m.machines), func(node int) bool { return m.siteOf(node) != site })...)
}

// renew starts a successor for a destroyed machine, at its address or at a new one.
func (m *machinesRun) renew(old int) {
	if m.chance(0.5) {
		m.add(m.siteOf(old))
		return
	}
	cfg := m.c.Config(old)
	cfg.BootstrapExpect, cfg.PeersToContact = 0, nil // all founders may be gone, so it contacts every machine
	m.machines = append(m.machines, old)
	m.require(m.start(old))
}

func (m *machinesRun) setDrain(through int, req nodestatus.DrainRequest) {
	m.do("a drain is recorded", func(ctx context.Context) error {
		ctx, target := m.c.Operator(ctx, through)
		_, err := nodestatus.Drain.Call(ctx, target, req)
		return err
	})
}

func (m *machinesRun) drain() {
	m.mayStopOne()
	site := m.anySite()
	req := nodestatus.DrainRequest{DataCenter: virtual.Pick(m.r, site, site, "")} // or only the node that is asked
	node := m.anyIn(site)
	m.c.Note("-- drain %+v through node %d", req, node)
	m.setDrain(node, req)
	m.pause(0, 4*time.Minute)
	if req.Undo = m.chance(0.25); req.Undo {
		m.setDrain(node, req)
		m.pause(0, 10*time.Second)
	}
}

func (m *machinesRun) replace() {
	site := m.anySite()
	old := m.anyIn(site)
	m.c.Note("-- replace node %d", old)
	former := m.c.Node(old).Status().NodeID
	m.destroy(old)
	m.renew(old)
	if m.chance(0.5) {
		cc := m.c.Node(virtual.Pick(m.r, m.running(m.primary)...))
		m.c.Note("-- remove the former node %d", old)
		m.do("a destroyed node is removed", func(ctx context.Context) error { return copycat.RemoveNode(ctx, cc, former) })
	}
	m.require(m.wait(m.machines[len(m.machines)-1]) && m.wait(m.machines...))
	time.Sleep(m.ReplaceAfter + machinesReview) // wait does not cover the old node's learners

	name, cc := m.unique("pinned"), m.c.Node(m.anyIn(site))
	m.do("a pinned structure opens", func(ctx context.Context) error {
		pinned, err := kv.Open[[]byte](ctx, cc, name, kv.WithPlacement(copycat.WithPinnedDataCenters(site)))
		if err == nil {
			m.close(pinned)
		}
		return err
	})
	if st, _ := cc.DataStructureStatus(copycat.NamedID(name)); len(st.Voters) > len(m.running(site)) {
		m.violated("a replaced machine gets no vote", "%d voters on %d machines", len(st.Voters), len(m.running(site)))
	}
	m.do("a deletion succeeds", func(ctx context.Context) error { return cc.DeleteDataStructure(ctx, copycat.NamedID(name)) })
}

func (m *machinesRun) stray() {
	m.c.Note("-- a node runs under a wrong site name")
	node := m.add(m.unique("typo"))
	m.pause(time.Second, 20*time.Second)
	m.destroy(node)
	m.confirm()
	m.mayStopOne()
}

// leave retires a site's machines one by one. A Leave may wait for the machine that is stopped.
func (m *machinesRun) leave(site string) {
	m.c.Note("-- retire site %s", site)
	if m.down >= 0 && m.siteOf(m.down) == site {
		m.restartStopped()
	}
	for _, node := range m.running(site) {
		if m.once(livePatience, m.c.Node(node).Leave) != nil {
			m.restartStopped()
			m.do("a node leaves", m.c.Node(node).Leave)
		}
		m.wipe(node)
	}
}

func (m *machinesRun) retireStandby() {
	m.mayStopOne()
	m.leave(m.standby)
	m.standby = ""
	mayBeAwaited := func(node int) bool { return m.siteOf(node) != m.primary }
	if m.down >= 0 || slices.ContainsFunc(m.destroyed, mayBeAwaited) || m.chance(0.5) {
		return
	}
	m.pause(10*time.Second, time.Minute)
	m.end(m.machines...)
	began := time.Now()
	m.require(m.start(m.machines...))
	if took := time.Since(began); took >= m.AwaitOtherSite {
		m.violated("no node waits for a site that has left", "the start took %v", took)
	}
}

func (m *machinesRun) moveStandby() {
	old := m.standby
	if m.chance(0.4) {
		m.destroySite(old)
		m.pause(0, 2*time.Minute)
		m.standby = m.addSite()
	} else {
		m.standby = m.addSite()
		m.require(m.wait(m.machines...))
		m.promoteOneOfThree(old)
		m.mayStopOne()
		m.leave(old)
	}
	m.confirm()
}

// promoteOneOfThree cuts off one of three sites, while the other two keep their majority.
func (m *machinesRun) promoteOneOfThree(site string) {
	there := m.running(site)
	isThere := func(node int) bool { return slices.Contains(there, node) }
	heal := m.c.CutWhere("the uplink of "+site, func(from, to int) bool { return isThere(from) != isThere(to) })
	m.pause(0, time.Minute)
	m.write()
	err := m.once(livePatience, func(ctx context.Context) error {
		_, err := copycat.Promote(ctx, m.c.Node(m.anyIn(site)), copycat.PromoteOptions{})
		return err
	})
	if !errors.Is(err, copycat.ErrPromotionRefused) {
		m.violated("one of three sites is promoted only by force", "%v", err)
		m.t.FailNow()
	}
	heal()
	m.require(m.wait(m.machines...))
}

func (m *machinesRun) destroyNode() {
	node := virtual.Pick(m.r, slices.Concat(m.running(m.primary), m.running(m.standby))...)
	m.c.Note("-- destroy node %d", node)
	m.destroy(node)
	m.restartStopped()
	m.audit()
	m.undrainAll() // a drained node does not take a lost voter's place
	time.Sleep(machinesApart - time.Since(m.lastAdded))
	m.renew(node)
	m.require(m.wait(m.machines[len(m.machines)-1]))
	time.Sleep(m.ReplaceAfter + machinesReview)
}

// destroyPrimary promotes the standby without Force.
func (m *machinesRun) destroyPrimary() {
	m.destroySite(m.primary)
	m.primary, m.standby = m.standby, ""
	m.restartStopped()
	cc := m.c.Node(m.anyIn(m.primary))
	m.do("a promotion needs no force", func(ctx context.Context) error {
		_, err := copycat.Promote(ctx, cc, copycat.PromoteOptions{})
		return err
	})
	m.acknowledged = maps.Clone(m.confirmed)
}

func (m *machinesRun) audit() {
	var found liveKeys
	cc := m.c.Node(m.anyIn(m.primary))
	m.do("a read succeeds", func(ctx context.Context) (err error) {
		found, err = m.keys(ctx, cc, machinesMap)
		return err
	})
	if lost := m.acknowledged.without(found); len(lost) > 0 {
		m.violated("no acknowledged write is lost", "%v", lost)
	}
}
