package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/wal"
)

// rollbacks is a stage on which disks go back in time. Each running node has one subscriber.
type rollbacks struct {
	*stage
	t      *testing.T
	player map[*stageNode]*player
	errs   map[*player][]error
}

// newRollbacks starts a group whose voters are on the first nodes. Node 1 leads, and has committed "old".
func newRollbacks(t *testing.T, nodes, voters int, snapshotEvery uint64) *rollbacks {
	r := &rollbacks{stage: newStage(t, nodes), t: t, player: make(map[*stageNode]*player), errs: make(map[*player][]error)}
	t.Cleanup(r.finish)
	r.segment = 256 << 10
	r.tune = func(c *hostenv.Config) { c.CompactionTail, c.ElectionTicks, c.ReplaceAfter = 2, 0, 20*time.Second }
	g := api.Genesis{
		Group: id.Group{Structure: id.Structure{7}}, Token: api.Token{1}, Members: make(map[id.Replica]id.Node),
		Options: grouplog.Options{Voters: 3, SnapshotEntries: snapshotEvery},
	}
	for i, n := range r.nodes[:voters] {
		r.must(n.start())
		g.Members[id.Replica(i+1)] = n.id
	}
	r.must(r.found(g))
	for _, n := range r.nodes[:voters] {
		r.subscribe(n)
	}
	r.write(r.nodes[0], "old", 3)
	r.run(time.Second)
	return r
}

func (r *rollbacks) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rollbacks) subscribe(n *stageNode) {
	p := &player{s: r.stage, name: fmt.Sprint("p", n.n), node: n}
	var err error
	p.m, err = n.host.Manual(api.SubscriptionConfig{Structure: r.genesis.Group.Structure, Provider: p.provide, Join: true})
	r.must(err)
	r.players, r.player[n] = append(r.players, p), p
}

func (r *rollbacks) boot(nodes ...*stageNode) {
	for _, n := range nodes {
		r.must(n.start())
		r.subscribe(n)
	}
}

func (r *rollbacks) stop(nodes ...*stageNode) {
	for _, n := range nodes {
		n.crash(memfs.KeepAll)
	}
}

// image copies a node's disk, and returns the function that puts the copy back.
func (r *rollbacks) image(n *stageNode) (restore func()) {
	fs := n.fs.CrashClone(memfs.KeepAll)
	return func() { n.fs, n.cold = fs, wal.NewMemCold() }
}

// consume lets the subscribers take their commits and errors.
func (r *rollbacks) consume() {
	r.settle()
	for _, p := range r.players {
		if p.node.stops {
			continue
		}
		for c, ok, _ := p.m.Poll(); ok; c, ok, _ = p.m.Poll() {
			if c != nil {
				p.words = append(p.words, string(c))
			} else if data, err := p.m.Subscription().Consume(); err == nil {
				p.words = strings.Fields(string(data))
			}
		}
		for err, ok := p.m.NextError(); ok; err, ok = p.m.NextError() {
			r.errs[p] = append(r.errs[p], err)
		}
	}
}

func (r *rollbacks) run(d time.Duration) {
	for range d / (100 * time.Millisecond) {
		r.pass(100 * time.Millisecond)
		r.consume()
	}
}

func (r *rollbacks) await(what string, ok func() bool) {
	r.t.Helper()
	r.consume()
	for deadline := r.now.Add(2 * time.Minute); !ok(); r.run(100 * time.Millisecond) {
		if r.now.After(deadline) {
			for _, n := range r.nodes {
				if n.up {
					r.t.Logf("node %d: %+v, conflicts %v", n.n, n.host.Groups(), n.host.Conflicts())
				}
			}
			r.t.Fatalf("timed out: %s", what)
		}
	}
}

// write commits a word so many times, each in an entry of its own.
func (r *rollbacks) write(n *stageNode, word string, times int) {
	r.t.Helper()
	p := r.player[n]
	for i := range times {
		w := fmt.Sprint(word, i)
		r.must(p.m.Offer([]byte(w)))
		r.await("commit of "+w, func() bool { return slices.Contains(p.words, w) })
	}
}

// elect transfers the leadership to a node in a new term.
func (r *rollbacks) elect(n *stageNode) {
	r.t.Helper()
	r.await("a leader", func() bool { return r.leader() != nil })
	term := r.status(r.leader()).Term
	r.await("a new term", func() bool {
		l := r.leader()
		if l == n && r.status(n).Term > term {
			return true
		}
		to := n
		if l == n {
			to = r.nodes[slices.IndexFunc(r.nodes, func(o *stageNode) bool { return o != n && o.up && !o.stops })]
		}
		if l != nil {
			r.must(r.inStep(l, func(g *Replica) { g.quietness.wakeUp(g, id.Node{}); g.rn.TransferLeader(uint64(r.status(to).Replica)) }))
		}
		return false
	})
}

func (r *rollbacks) status(n *stageNode) api.GroupStatus {
	st, _ := n.host.GroupStatus(r.genesis.Group.Structure)
	return st
}

// keepReading asks for a read index at a subscriber until the test ends, and fails if it gets one.
func (r *rollbacks) keepReading(p *player) {
	g := r.replicaOf(p.node)
	p.node.Go(func() {
		for !r.over && p.node.up && !p.dismissed() {
			if index, err := g.Source().ReadIndex(context.Background()); err == nil {
				r.t.Errorf("node %d got the read index %d for a contradicted history", p.node.n, index.Index)
				return
			}
			_ = g.host.Sleep(context.Background(), 100*time.Millisecond) // its context never ends
		}
	})
}

// awaitReplaced checks that only the replica on a node is quarantined, and waits until the node votes again.
func (r *rollbacks) awaitReplaced(n *stageNode, lost bool) {
	r.t.Helper()
	r.await("the quarantine", func() bool { return len(n.host.Quarantined()) > 0 })
	q := n.host.Quarantined()[0]
	if q.Lost != lost || q.Replica != id.Replica(n.n) {
		r.t.Errorf("quarantined %+v, want replica %d, lost %t", q, n.n, lost)
	}
	judge := r.nodes[nodeNumber(q.Leader)-1]
	if !slices.ContainsFunc(judge.host.Conflicts(), func(c api.Conflict) bool { return c.Peer == n.id && errors.Is(c.Err, api.ErrHistoryConflict) }) {
		r.t.Errorf("the leader reports %v, want a conflict with node %d", judge.host.Conflicts(), n.n)
	}
	r.consume()
	told := slices.ContainsFunc(r.errs[r.player[n]], func(err error) bool { return errors.Is(err, api.ErrHistoryConflict) })
	if ended := r.player[n].dismissed(); told == lost || ended == lost {
		r.t.Errorf("subscriber told: %t, ended: %t, want %t", told, ended, !lost)
	}
	if !lost {
		r.subscribe(n)
	}
	r.await("three voters without the quarantined one", func() bool {
		st := r.status(judge)
		_, old := st.Voters[q.Replica]
		return len(st.Voters) == 3 && !st.Joint && !old
	})
	r.write(n, "after", 1)
	for _, o := range r.nodes {
		if !o.up {
			continue
		}
		r.await("one history", func() bool { return slices.Equal(r.player[o].words, r.player[n].words) })
		if kept := o.host.Quarantined(); o != n && len(kept) > 0 {
			r.t.Errorf("node %d agrees with its group, and has quarantined %+v", o.n, kept)
		}
	}
}

// TestRollbackSplit: one disk forgets acknowledged changes and forms a majority with a node that was away.
// Then the witness, which still has those changes, returns.
func TestRollbackSplit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		acked, fresh       int    // changes in the old and in the new history
		oldTerms, newTerms int    // elections in each, besides the one that starts the new history
		snapshotEvery      uint64 // 0: nothing is compacted
		frozen             bool   // the witness is a quiesced leader whose process stands still
		follower           bool   // or such a follower
		restartAll         bool   // the new history's nodes restart, and all three meet in an election
	}{
		"longer":                       {acked: 30, fresh: 2},
		"equal":                        {acked: 6, fresh: 2},
		"shorter":                      {acked: 3, fresh: 30},
		"same term, longer":            {acked: 30, fresh: 2, oldTerms: 1},
		"same term, shorter":           {acked: 3, fresh: 30, oldTerms: 1},
		"higher term":                  {acked: 10, fresh: 5, oldTerms: 4},
		"higher term, in an election":  {acked: 10, fresh: 5, oldTerms: 4, restartAll: true},
		"witness compacted":            {acked: 40, fresh: 2, snapshotEvery: 10},
		"group compacted":              {acked: 3, fresh: 60, newTerms: 1, snapshotEvery: 10, restartAll: true},
		"both compacted, same term":    {acked: 25, fresh: 60, oldTerms: 1, snapshotEvery: 10, restartAll: true},
		"quiesced leader":              {acked: 10, fresh: 5, frozen: true},
		"quiesced leader, higher term": {acked: 10, fresh: 30, oldTerms: 4, frozen: true},
		"quiesced follower":            {acked: 10, fresh: 5, frozen: true, follower: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRollbacks(t, 3, 3, c.snapshotEvery)
			witness, forgetful, absent := r.nodes[0], r.nodes[1], r.nodes[2]
			restore := r.image(forgetful)
			r.stop(absent)
			if c.oldTerms == 1 || c.follower {
				r.elect(forgetful)
			}
			for range c.oldTerms / 2 {
				r.elect(witness)
			}
			r.write(witness, "acked", c.acked)
			r.run(time.Second)
			if c.frozen {
				r.must(r.inStep(witness, func(g *Replica) {
					g.quietness.offer = &quietOffer{agreed: map[id.Replica]bool{2: true, 3: true}}
					g.quietness.fallQuiet(g, true)
				}))
				witness.stops, r.cuts = true, []link{{from: witness.n}, {to: witness.n}}
			} else {
				r.stop(witness)
			}
			r.stop(forgetful)
			restore()
			r.boot(forgetful, absent)
			r.write(absent, "new", c.fresh)
			for range c.newTerms {
				r.elect(absent)
			}
			r.run(time.Second)
			if c.restartAll {
				r.stop(forgetful, absent)
				r.boot(forgetful, absent)
			}
			if witness.stops, r.cuts = false, nil; !c.frozen {
				r.boot(witness)
			}
			old := r.player[witness]
			r.keepReading(old)
			r.awaitReplaced(witness, false)
			if slices.Contains(old.words, "new0") || slices.Contains(r.player[absent].words, "acked0") {
				t.Errorf("histories were mixed: %v at the witness, %v elsewhere", old.words, r.player[absent].words)
			}

			r.stop(witness)
			r.boot(witness)
			r.write(witness, "restarted", 1)
			logs := witness.log.Groups()
			kept, err := witness.host.Record(logs[0].Meta)
			r.must(err)
			if len(logs) != 2 || kept.Phase != "quarantined" || logs[0].LastIndex < uint64(c.acked) || len(witness.host.Quarantined()) != 1 {
				t.Errorf("after a restart: %d logs, the first is %s with %d entries; quarantined: %v", len(logs), kept.Phase, logs[0].LastIndex, witness.host.Quarantined())
			}
			if kept.Snapshot.Index != 0 && !witness.snaps.Has(logs[0].Group, kept.Snapshot) {
				t.Error("the snapshot of the quarantined replica is gone")
			}
		})
	}
}

// TestReplacedWitnessKeepsItsData: a replica that its group has removed normally erases itself.
func TestReplacedWitnessKeepsItsData(t *testing.T) {
	t.Parallel()
	r := newRollbacks(t, 4, 3, 0)
	witness, forgetful, absent, spare := r.nodes[0], r.nodes[1], r.nodes[2], r.nodes[3]
	restore := r.image(forgetful)
	r.stop(absent)
	r.write(witness, "acked", 5)
	r.stop(witness, forgetful)
	restore()
	r.boot(forgetful, absent, spare)
	r.await("the witness's removal", func() bool { st := r.status(spare); return st.Voter && !st.Joint })
	r.boot(witness)
	r.keepReading(r.player[witness])
	r.awaitReplaced(witness, false)
}

// TestNoMajorityNoQuarantine: two voters that contradict each other report it, and neither wins.
func TestNoMajorityNoQuarantine(t *testing.T) {
	t.Parallel()
	r := newRollbacks(t, 3, 3, 0)
	witness, forgetful, absent := r.nodes[0], r.nodes[1], r.nodes[2]
	restore := r.image(forgetful)
	r.stop(absent)
	r.write(witness, "acked", 5)
	r.stop(witness, forgetful)
	restore()
	r.boot(forgetful, absent)
	r.write(absent, "new", 5)
	r.stop(forgetful)
	r.boot(witness)
	r.keepReading(r.player[witness])
	r.run(30 * time.Second)
	for _, n := range []*stageNode{witness, absent} {
		if c := n.host.Conflicts(); len(c) != 1 || !c[0].Disputed || len(n.host.Quarantined()) > 0 || r.status(n).IsLeader {
			t.Errorf("node %d: conflicts %v, quarantined %v, role %s", n.n, c, n.host.Quarantined(), r.status(n).Role)
		}
	}
	r.boot(forgetful)
	r.awaitReplaced(witness, false)
}

// TestFollowerRestoredFromImage: the leader counts on entries that its follower no longer has.
func TestFollowerRestoredFromImage(t *testing.T) {
	t.Parallel()
	r := newRollbacks(t, 3, 3, 0)
	restore := r.image(r.nodes[1])
	r.write(r.nodes[0], "acked", 5)
	r.stop(r.nodes[1])
	restore()
	r.boot(r.nodes[1])
	r.awaitReplaced(r.nodes[1], true)
}

// TestRollbacksThatRaftRepairs: a new leader assumes nothing about its followers, and sends them what they lack.
func TestRollbacksThatRaftRepairs(t *testing.T) {
	t.Parallel()
	for name, restored := range map[string][]int{"the leader": {0}, "both followers": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRollbacks(t, 3, 3, 0)
			var restores []func()
			for _, i := range restored {
				restores = append(restores, r.image(r.nodes[i]))
			}
			r.write(r.nodes[0], "acked", 5)
			want := append(slices.Clone(r.player[r.nodes[0]].words), "after0")
			for k, i := range restored {
				r.stop(r.nodes[i])
				restores[k]()
				r.boot(r.nodes[i])
			}
			r.write(r.nodes[restored[0]], "after", 1)
			for _, n := range r.nodes {
				r.await("all changes", func() bool { return slices.Equal(r.player[n].words, want) })
				if kept := n.host.Quarantined(); len(kept) > 0 {
					t.Errorf("node %d has quarantined %+v", n.n, kept)
				}
			}
		})
	}
}

// TestImageOfASingleVoter: a disk goes back to when its replica was the only voter, and leads by itself.
func TestImageOfASingleVoter(t *testing.T) {
	t.Parallel()
	r := newRollbacks(t, 3, 1, 0)
	founder := r.nodes[0]
	restore := r.image(founder)
	r.boot(r.nodes[1], r.nodes[2])
	r.await("three voters", func() bool { st := r.status(r.nodes[1]); return len(st.Voters) == 3 && !st.Joint })
	r.write(founder, "acked", 5)
	r.stop(founder)
	restore()
	r.boot(founder)
	r.awaitReplaced(founder, false)
	if words := r.player[founder].words; !slices.Contains(words, "acked4") {
		t.Errorf("the group has %v, and lost acknowledged changes", words)
	}
}

// TestLastChangeIsNotOverwritten: no later append has carried the commit index of the only lost change to the witness's disk.
func TestLastChangeIsNotOverwritten(t *testing.T) {
	t.Parallel()
	r := newRollbacks(t, 3, 3, 0)
	witness, forgetful, absent := r.nodes[0], r.nodes[1], r.nodes[2]
	restore := r.image(forgetful)
	r.stop(absent)
	r.write(witness, "acked", 1)
	r.run(2 * time.Second)
	r.stop(witness, forgetful)
	restore()
	r.boot(forgetful, absent)
	r.write(absent, "new", 1)
	r.boot(witness)
	r.awaitReplaced(witness, false)
}

// TestRollbackInAQuiescedGroup: nobody proposes, and the restored replicas still get their changes back.
func TestRollbackInAQuiescedGroup(t *testing.T) {
	t.Parallel()
	for name, restored := range map[string][]int{"the leader": {0}, "a follower": {1}, "both followers": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRollbacks(t, 3, 3, 0)
			var restores []func()
			for _, n := range r.nodes {
				r.replicaOf(n).host.QuietAfter = 3 * time.Second
				restores = append(restores, r.image(n))
			}
			r.write(r.nodes[0], "acked", 5)
			r.await("quiescence", func() bool { return r.status(r.nodes[0]).Quiet })
			want := r.status(r.nodes[0]).Commits
			for _, i := range restored {
				r.stop(r.nodes[i])
				restores[i]()
				r.must(r.nodes[i].start())
			}
			for _, n := range r.nodes {
				r.await("a voter with all changes", func() bool { st := r.status(n); return st.Voter && st.Commits == want })
			}
		})
	}
}

// dismissed reports whether the subscription has ended: only a live one examines a proposal.
func (p *player) dismissed() bool { return !errors.Is(p.m.Offer(nil), api.ErrNilProposal) }
