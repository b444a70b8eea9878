package whole

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

const (
	// liveBandwidth is the client's SnapshotBandwidth. It is the lowest, so that a small state makes a slow snapshot.
	liveBandwidth       = 256 << 10
	liveSnapshotEntries = 40
)

// work does on one node what must be possible whenever a majority runs.
func (l *liveRun) work() {
	if l.broken {
		return
	}
	node := virtual.Pick(l.r, l.anyVoter(), l.anyVoter(), l.client)
	cc := l.c.Node(node)
	l.c.Note("work on node %d", node)
	if l.broken = !l.write("a structure takes writes", node, liveMap); l.broken {
		return
	}
	name := l.unique("map")
	if !l.create("a new name opens", node, name) {
		return // Growing creates structures too, and would only fail in the same way.
	}
	l.disposable = append(l.disposable, name)
	l.draw(
		liveStep{liveIf(l.shards < liveMaxShards, 1), func() {
			l.shards++
			if l.write("the store takes writes", node, liveStore) {
				l.must("the store grows", node, func(ctx context.Context) error { return l.grow(ctx, cc, l.shards) })
				l.verify("the store takes writes", node, liveStore)
			}
		}},
		liveStep{1, func() {
			l.delete(node, l.disposable[0])
			l.disposable = l.disposable[1:]
		}},
		liveStep{1, func() {
			l.must("a backup succeeds", node, func(ctx context.Context) error {
				_, err := copycat.Backup(ctx, cc, io.Discard, copycat.BackupOptions{})
				return err
			})
		}},
	)
}

func (l *liveRun) delete(node int, name string) {
	l.must("a structure can be deleted", node, func(ctx context.Context) error {
		return l.c.Node(node).DeleteDataStructure(ctx, copycat.NamedID(name))
	})
}

// write adds a key to a structure, and reads all keys back.
func (l *liveRun) write(invariant string, node int, name string) bool {
	key := l.unique("key")
	if !l.must(invariant, node, func(ctx context.Context) error { return l.put(ctx, l.c.Node(node), name, key) }) {
		return false
	}
	if l.acknowledged[name] == nil {
		l.acknowledged[name] = liveKeys{}
	}
	l.acknowledged[name][key] = true
	return l.verify(invariant, node, name)
}

func (l *liveRun) verify(invariant string, node int, name string) bool {
	return l.must(invariant, node, func(ctx context.Context) error {
		found, err := l.keys(ctx, l.c.Node(node), name)
		if lost := l.acknowledged[name].without(found); err == nil && len(lost) > 0 {
			l.violated("no acknowledged write is lost", "on node %d, %q lacks %q", node, name, lost)
		}
		return err
	})
}

// liveOwner is a handle on the client whose session, which has no TTL, owns a key.
type liveOwner struct {
	name, key string
	m         *kv.Map[[]byte]
	session   *copycat.Session
}

// own returns nil after a violation.
func (l *liveRun) own(name string) *liveOwner {
	o := &liveOwner{name: name, key: l.unique("owner")}
	owns := l.mustWithin(liveHealing, "a client opens a session", l.client, func(ctx context.Context) (err error) {
		if o.m, err = kv.Open[[]byte](ctx, l.c.Node(l.client), name); err != nil {
			return err
		}
		if o.session, err = o.m.Session(ctx); err == nil {
			_, err = o.m.Put(ctx, o.key, nil, kv.WithSession())
		}
		if err != nil {
			l.close(o.m)
		}
		return err
	})
	if !owns {
		return nil
	}
	return o
}

// keeps reports whether the owner's key still exists. If not, the owner must know that by the time it can read again.
func (l *liveRun) keeps(o *liveOwner) bool {
	kept := true
	err := l.retry(liveHealing, func(ctx context.Context) (err error) {
		if _, err = o.m.Get(ctx, o.key); errors.Is(err, kv.ErrNotFound) {
			kept = false
			return nil
		}
		return err
	})
	if err != nil {
		l.violated("a client's handle works again", "%q: %v", o.name, err)
	}
	if !kept {
		select {
		case <-o.session.Done():
		case <-time.After(10 * time.Second):
			l.violated("an owner is told of its session's end", "the key in %q is gone, and the session has no error", o.name)
		}
	}
	return kept
}

// checkOwner checks the client's lasting session, which nothing that happens to other nodes may end.
func (l *liveRun) checkOwner() {
	if !l.broken && l.owner != nil && !l.keeps(l.owner) {
		l.violated("a connected process keeps its session", "%q: %v", l.owner.name, l.owner.session.Err())
		l.owner = nil
	}
}

// isolateOwner cuts the client off, which can cost it its replicas. The snapshot for a new one may be slow.
func (l *liveRun) isolateOwner() {
	l.c.Note("-- cut the owner of a session off")
	node := l.anyVoter()
	name := l.unique("owners")
	if !l.create("a new name opens", node, name) {
		return
	}
	if l.chance(0.85) {
		l.fill(node, name, virtual.Between(l.r, 45*time.Second, 65*time.Second))
	}
	o := l.own(name)
	if o == nil {
		l.delete(node, name)
		return
	}
	heal := l.c.Isolate(l.client)
	l.awaitWitnesses(func(witnesses int) bool { return witnesses < len(l.voters) })
	down := time.Now()
	l.pause(l.ReplaceAfter, l.ReplaceAfter+virtual.Pick(l.r, 15*time.Second, 15*time.Second, 90*time.Second))
	heal()
	l.awaitWitnesses(func(witnesses int) bool { return witnesses == len(l.voters) })
	// The sessions of a node that gossip has reported down for a minute may expire.
	brief := time.Since(down) < 55*time.Second
	if !l.keeps(o) && brief {
		l.violated("a live process keeps its session", "it counted as down for less than a minute: %v", o.session.Err())
	}
	l.close(o.m)
	l.delete(node, name)
	if !brief && l.owner != nil && !l.keeps(l.owner) {
		l.close(l.owner.m)
		l.owner = l.own(liveMap)
	}
}

// awaitWitnesses waits until enough accepts the number of voters that see the client alive.
func (l *liveRun) awaitWitnesses(enough func(witnesses int) bool) {
	client := l.c.Node(l.client).Status().NodeID
	isAlive := func(n copycat.NodeStatus) bool { return n.NodeID == client && n.Alive }
	l.mustWithin(liveHealing, "gossip follows a client's link", l.client, func(context.Context) error {
		witnesses := l.where(func(node int) bool {
			return l.votes(node) && slices.ContainsFunc(l.c.Node(node).Status().Nodes, isAlive)
		})
		if !enough(len(witnesses)) {
			return fmt.Errorf("the nodes %v see it alive", witnesses)
		}
		return nil
	})
}

// fill gives a map a snapshot that the client needs so long to fetch.
func (l *liveRun) fill(node int, name string, transfer time.Duration) {
	const large = liveSnapshotEntries / 2 // They are all in the first snapshot.
	l.c.Note("fill %q for a snapshot transfer of %v", name, transfer.Round(time.Second))
	noise := rand.NewChaCha8([32]byte{})
	l.must("a structure takes writes", node, func(ctx context.Context) error {
		return liveWithMap(ctx, l.liveRig, l.c.Node(node), name, func(m *kv.Map[[]byte]) error {
			for i := range 2 * liveSnapshotEntries {
				var value []byte
				if i < large {
					value = make([]byte, int(transfer.Seconds())*liveBandwidth/large)
					_, _ = noise.Read(value) // never fails
				}
				if _, err := m.Put(ctx, fmt.Sprint(i), value); err != nil {
					return err
				}
			}
			time.Sleep(10 * time.Second) // The handle produces the snapshot, and the other voters fetch it.
			return nil
		})
	})
}

var liveDuration = regexp.MustCompile(`(\d+h)?(\d+m)?\d+(\.\d+)?s\b`)

// stepClocks steps the clocks of all running nodes forward, and corrects them. Log time follows, and stays ahead.
func (l *liveRun) stepClocks() {
	l.c.Note("-- step all clocks")
	l.clockStepped = true
	node := l.anyVoter()
	step := virtual.Pick(l.r, 2*time.Hour, 8*time.Hour)
	var notices []string
	watch := func(ctx context.Context, m *kv.Map[[]byte]) error {
		for range 3 {
			time.Sleep(5 * time.Second)
			for _, p := range l.c.Running() {
				for _, condition := range p.Node.Status().Conditions {
					if condition.Kind == copycat.ConditionClockSkew {
						notices = append(notices, condition.String())
					}
				}
			}
		}
		_, err := m.Put(ctx, "expiring", nil, kv.WithTTL(time.Hour))
		return err
	}
	stepAll := func(by time.Duration) {
		for machine := range l.c.Len() {
			l.c.StepClock(machine, by)
		}
	}
	err := l.once(liveHealing, func(ctx context.Context) error {
		return liveWithMap(ctx, l.liveRig, l.c.Node(node), liveMap, func(m *kv.Map[[]byte]) error {
			if _, err := m.Put(ctx, "expiring", nil, kv.WithTTL(time.Hour)); err != nil {
				return err
			}
			time.Sleep(5 * time.Second)
			l.warnings.take()
			stepAll(step)
			err := watch(ctx, m)
			stepAll(-step)
			return errors.Join(err, watch(ctx, m))
		})
	})
	if err != nil {
		l.violated("a structure takes writes", "around a clock step, on node %d: %v", node, err)
		return
	}
	// A condition flickers for a second while the nodes notice the step one by one. It counts only if it lasts.
	isCondition := func(line string) bool { return strings.Contains(line, "health condition raised") }
	notices = append(notices, slices.DeleteFunc(l.warnings.take(), isCondition)...)
	hasSize := func(text string) bool {
		size, err := time.ParseDuration(text)
		return err == nil && (size-step).Abs() < 2*time.Minute
	}
	notices = slices.DeleteFunc(notices, func(notice string) bool {
		return !slices.ContainsFunc(liveDuration.FindAllString(notice, -1), hasSize)
	})
	all := strings.ToLower(strings.Join(notices, "\n"))
	if !strings.Contains(all, "clock") || !strings.Contains(all, "log time") {
		l.violated("a clock step is reported", "no condition or warning names the clock, log time and the step of %v: %q", step, notices)
	}
}

// checkMissingAreNamed checks that the nodes remember the missing ones. A node whose site has another live voter may
// count as replaced.
func (l *liveRun) checkMissingAreNamed() {
	if l.broken {
		return
	}
	node := l.anyVoter()
	for machine, nodeID := range l.missing {
		if slices.ContainsFunc(l.present(l.voters), func(other int) bool { return l.dataCenter(other) == l.dataCenter(machine) }) {
			continue
		}
		l.must("the status names the missing nodes", node, func(ctx context.Context) error {
			ctx, target := l.c.Operator(ctx, node)
			cluster, err := nodestatus.GetCluster.Call(ctx, target, struct{}{})
			if err == nil && !slices.ContainsFunc(cluster.Nodes, func(n clusterstatus.Node) bool { return n.ID == nodeID }) {
				l.violated("the status names the missing nodes", "the status on node %d lacks node %d", node, machine)
			}
			return err
		})
	}
	if !l.twoSites() {
		return
	}
	// The standby lacks the last write, so the call can only time out.
	err := l.once(2*time.Second, func(ctx context.Context) error {
		return copycat.AwaitStandby(ctx, l.c.Node(node), copycat.NamedID(liveMap))
	})
	if err == nil || errors.Is(err, copycat.ErrNoStandby) {
		l.violated("the primary site remembers its standby", "AwaitStandby on node %d returned %v", node, err)
	}
}

// checkStandbyKeepsItsCopy repairs the link. The standby must have a copy at every moment, until it has caught up.
func (l *liveRun) checkStandbyKeepsItsCopy(heal func()) {
	l.pause(l.ReplaceAfter, 3*l.ReplaceAfter)
	heal()
	hasCopy := func(node int) bool {
		status, held := l.c.Node(node).DataStructureStatus(copycat.NamedID(liveMap))
		return l.dataCenter(node) == "b" && held && status.Applied > 0
	}
	for began := time.Now(); time.Since(began) < 50*time.Second; time.Sleep(20 * time.Millisecond) {
		if !slices.ContainsFunc(l.voters, hasCopy) {
			l.violated("the standby keeps a copy", "it has none of %q, %v after the link returned", liveMap, time.Since(began))
			break
		}
	}
	l.must("AwaitStandby returns", 0, func(ctx context.Context) error {
		return copycat.AwaitStandby(ctx, l.c.Node(0), copycat.NamedID(liveMap))
	})
}
