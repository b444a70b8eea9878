package whole

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// operation is what an operator does now and then, on any node. ctx ends with the faults. round counts from 1.
type operation func(ctx context.Context, c *client, round int)

var operations = map[string]operation{
	"alter":       alter,
	"primary":     setPrimary,
	"drain":       drain,
	"move-leader": moveLeader,
	"rotate":      rotateKey,
	"add-shard":   addShard,
	"upgrade":     steerUpgrade,
	"add-node":    addNode,
	"recreate":    recreate,
	"replace":     replace,
	"backup":      backUpAndRestore,
	"jobs":        runJob,
	"snapshot":    takeSnapshot,
}

// regionOperations need a plan with regions, so newPlan draws none of them.
var regionOperations = map[string]operation{"relist": relist, "region-loss": loseRegion}

func (w *world) operate(ctx context.Context, name string, op operation) {
	r := w.rand("operator " + name)
	for round := 1; virtual.Sleep(ctx, virtual.Between(r, 2*second, min(18*second, w.length/2))); round++ {
		op(ctx, w.anyClient(r, "operator"), round)
	}
}

// persist repeats a call, on any node, until it works or fails with an answer. After the faults it must do so soon.
func (c *client) persist(what string, f func(context.Context, *client) error, answers ...error) {
	var err error
	for calm := 0; calm < 3; time.Sleep(second) {
		if c.calm.Load() {
			calm++
		}
		on := c.anyClient(c.r, "operator")
		if err = on.do(what, func(ctx context.Context) error { return f(ctx, on) }); err == nil || is(err, answers...) {
			return
		}
	}
	c.fail("operator cannot "+kindOf(what), "%s: %v", what, err)
}

func (c *client) anyWorkload() workload {
	return virtual.Pick(c.r, slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !c.on[w.name] })...)
}

func alter(_ context.Context, c *client, _ int) {
	name, dc := c.anyWorkload().name, dataCenter(c.r.IntN(c.dataCenters()))
	options := map[string]copycat.AllocationOption{
		"3 voters": copycat.WithVoters(3), "5 voters": copycat.WithVoters(5),
		"prefer " + dc: copycat.WithPreferredDataCenter(dc), "prefer none": copycat.WithPreferredDataCenter(""),
		"learners": copycat.WithLearnersPerDataCenter(c.r.IntN(2)),
		"no delay": copycat.WithReadDelay(0), "delay": copycat.WithReadDelay(virtual.Pick(c.r, 20*ms, 250*ms, second)),
	}
	choice := virtual.Pick(c.r, slices.Sorted(maps.Keys(options))...)
	_ = c.do("alter "+name+" to "+choice, func(ctx context.Context) error {
		return c.p.Node.AlterDataStructure(ctx, copycat.NamedID(name), options[choice])
	})
}

func setPrimary(_ context.Context, c *client, _ int) {
	dc := virtual.Pick(c.r, dataCenter(0), dataCenter(1), dataCenter(2), "")
	_ = c.do("primary "+dc, func(ctx context.Context) error { return copycat.SetPrimaryDataCenter(ctx, c.p.Node, dc) })
}

func drain(ctx context.Context, c *client, _ int) {
	dc := dataCenter(c.r.IntN(c.dataCenters()))
	_, _ = call(c, "drain "+dc, func(ctx context.Context) ([]nodestatus.Drained, error) {
		ctx, target := c.c.Operator(ctx, c.p.Index)
		return nodestatus.Drain.Call(ctx, target, nodestatus.DrainRequest{DataCenter: dc})
	})
	virtual.Sleep(ctx, virtual.Between(c.r, second, 20*second))
	c.undrain(dc)
}

// undrain reaches the nodes that are running.
func (c *client) undrain(dc string) {
	c.persist("undrain "+dc, func(ctx context.Context, c *client) error {
		ctx, target := c.c.Operator(ctx, c.p.Index)
		nodes, err := nodestatus.Drain.Call(ctx, target, nodestatus.DrainRequest{DataCenter: dc, Undo: true})
		stays := func(n copycat.NodeStatus) bool { return n.DataCenter == dc && !n.NonVoting && !n.Leaving }
		if _, refused := errors.AsType[nodestatus.Refusal](err); refused && !slices.ContainsFunc(c.p.Node.Status().Nodes, stays) {
			return nil // its only node is leaving
		}
		for _, n := range nodes {
			if n.Error != "" && slices.ContainsFunc(c.c.Running(), hasNodeID(n.NodeID)) {
				err = fmt.Errorf("%s: %s", n.Name, n.Error)
			}
		}
		return err
	})
}

func hasNodeID(id string) func(*virtual.Process) bool {
	return func(p *virtual.Process) bool { return p.Node.Status().NodeID == id }
}

func moveLeader(_ context.Context, c *client, _ int) {
	name := c.anyWorkload().name
	to, err := node.Of(c.anyClient(c.r, "target").p.Node)
	if err != nil {
		c.fail("move-leader", "%v", err)
		return
	}
	_ = c.do("move-leader of "+name, func(ctx context.Context) error {
		ctx, target := c.c.Operator(ctx, c.p.Index)
		_, err := nodestatus.MoveLeader.Call(ctx, target, nodestatus.LeaderMove{Structure: *copycat.NamedID(name), To: to.Peers().Self})
		return err
	})
}

func addShard(_ context.Context, c *client, round int) {
	for _, s := range c.stores.all() {
		if s.p == c.p {
			_ = c.do("grow", func(ctx context.Context) error { return s.store.Grow(ctx, min(2+round, 6)) })
		}
	}
}

func addNode(_ context.Context, c *client, round int) {
	if round == 1 {
		i := c.c.Add(c.configure)
		c.connect(i)
		c.join(i)
	}
}

// join starts a machine with an empty disk. That fails while no peer can be reached.
func (w *world) join(i int) {
	for {
		calm := w.calm.Load()
		if err := w.c.Start(i); err == nil {
			return
		} else if calm || !is(err, copycat.ErrNoCluster) {
			w.fail("join", "%v", err)
			return
		}
	}
}

func recreate(_ context.Context, c *client, _ int) {
	if w := c.anyWorkload(); w.recreatable {
		c.remove(w.name)
		c.persist("create "+w.name, func(ctx context.Context, c *client) error {
			return c.p.Node.CreateDataStructure(ctx, copycat.NamedID(w.name), c.placement()...)
		}, copycat.ErrExists)
	}
}

func (c *client) remove(name string) {
	c.persist("delete "+name, func(ctx context.Context, c *client) error {
		return c.p.Node.DeleteDataStructure(ctx, copycat.NamedID(name))
	}, copycat.ErrUnknownStructure)
}

// backUpAndRestore restores one structure of a backup under a new name. It must hold all that was confirmed before.
func backUpAndRestore(_ context.Context, c *client, round int) {
	var name string
	var check func(*client, string)
	if len(c.restored) > 0 {
		name = virtual.Pick(c.r, slices.Sorted(maps.Keys(c.restored))...)
		check = c.restored[name]()
	}
	var backup bytes.Buffer
	if _, err := call(c, "backup", func(ctx context.Context) (copycat.BackupInfo, error) {
		return copycat.Backup(ctx, c.p.Node, &backup, copycat.BackupOptions{})
	}); err != nil {
		return
	}
	if _, err := copycat.VerifyBackup(c.ctx, bytes.NewReader(backup.Bytes()), copycat.RestoreOptions{}); err != nil {
		c.violated("unusable backup", "%v", err)
	}
	if check == nil {
		return
	}
	as := fmt.Sprint("copy ", round)
	_, err := call(c, "restore "+name+" as "+as, func(ctx context.Context) (copycat.BackupInfo, error) {
		return copycat.RestoreStructure(ctx, c.p.Node, &backup, copycat.NamedID(as), copycat.RestoreOptions{Structures: []copycat.ID{*copycat.NamedID(name)}})
	})
	if err == nil {
		check(c, as)
	}
	if err == nil || unknown(err) {
		c.remove(as)
	}
}

// nodeChanges are the faults and planned steps that need to know whether the cluster can do without a node.
func (w *world) nodeChanges() []virtual.Fault {
	return []virtual.Fault{
		{Name: "wipe", Inject: func(ctx context.Context, c *virtual.Cluster, s virtual.Strike) {
			if w.serversRun() && w.redundant() && !w.wiped.Swap(true) { // every group survives one loss
				c.Wipe(s.Node)
				<-ctx.Done()
				w.join(s.Node)
			}
		}},
		{Name: "rolling-restart", Inject: func(ctx context.Context, c *virtual.Cluster, s virtual.Strike) {
			if w.healthy() {
				c.Stop(s.Node)
				r := w.rand("ports after " + c.Process(s.Node).Name)
				c.Reconfigure(s.Node, func(cfg *copycat.Config) { w.configurePorts(r, s.Node, cfg) })
				virtual.Sleep(ctx, 3*second)
				c.Restart(s.Node)
			}
		}},
		{Name: "new-router-address", Inject: newRouterAddress},
		{Name: "absence", Inject: w.stayAway},
		{Name: "resize", Inject: w.resize},
		{Name: "leave", Inject: w.leave},
		{Name: "rotate-while-down", Inject: w.rotateWhileDown},
	}
}

// redundant reports whether every structure has three voters.
func (w *world) redundant() bool {
	for _, p := range w.c.Running() {
		for _, s := range p.Node.Status().Structures {
			if !s.Deleted && (len(s.Voters) < 3 || s.Joint) {
				return false
			}
		}
	}
	return true
}

// healthy is the manual's check before a node is stopped.
func (w *world) healthy() bool {
	ctx, cancel := context.WithTimeout(w.t.Context(), 20*second)
	defer cancel()
	for _, p := range w.c.Running() {
		if p.Node.WaitHealthy(ctx) != nil {
			return false
		}
	}
	return w.redundant()
}

// leave replaces a node by a new one. Amid faults, the node's programs go on, and it may give up.
func (w *world) leave(ctx context.Context, c *virtual.Cluster, s virtual.Strike) {
	p := c.Process(s.Node)
	if w.mode == maintenance {
		if !w.healthy() {
			return
		}
		c.EndPrograms(p)
	}
	if w.mode == maintenance || s.Rand.IntN(2) == 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(w.t.Context(), time.Minute)
		defer cancel()
	}
	c.Note("node %d begins to leave", s.Node)
	err := p.Node.Leave(ctx)
	c.Note("node %d ends leaving: %v", s.Node, err)
	if err == nil {
		c.Wipe(s.Node)
		w.join(s.Node)
	} else if w.mode == maintenance {
		w.fail("leave during maintenance", "%v", err)
	}
}
