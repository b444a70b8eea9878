package whole

import (
	"bytes"
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

var bulkSeeds = flag.Uint64("whole.bulk", long.Third[uint64](2), "the number of seeds with a large state and pods in every site")

// TestBulk has a voter and a NonVoting pod in each of three distant sites, and a state that is large enough for
// optional snapshots. The faults begin when the pods use their delegates, and two sites have skipped a snapshot.
func TestBulk(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for seed := *firstSeed; seed < *firstSeed+*bulkSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p := fixedPlan(seed, 0, 40*second, "bulk", "pods", "wan", "scratch") // the operator needs a workload of the table
			p.voters = virtual.Pick(p.rand("voters"), 3, 3, 4)
			p.gap = virtual.Pick(p.rand("gap"), 15*second, 30*second)
			p.choose(0.3, []string{"encryption", "cluster-key", "reopen", "hasty", "require-quorum", "allow-stale", "settle", "archive"})
			p.choose(0.4, []string{"backup", "rotate", "primary", "drain", "add-node"})
			faults := []string{"wipe", "leave"}
			for _, f := range slices.Concat(virtual.Faults, virtual.Degradations) {
				faults = append(faults, f.Name)
			}
			p.choose(0.2, faults)
			p.force(true, strings.FieldsFunc(*with, isComma)...)
			p.force(false, strings.FieldsFunc(*without, isComma)...)
			run(t, p)
		})
	}
}

// The bulk map has 1.25 MiB, beside its large values.
const bulkKeys, bulkValueBytes, largeValueBytes = 20, 64 << 10, 1<<20 + 1

// bulkSize makes one value in 32 so large that it needs feature level 4.
func bulkSize(v int64) int {
	if v%32 == 31 {
		return largeValueBytes
	}
	return bulkValueBytes
}

// bulkCodec pads a number with bytes that follow from it, and that do not compress.
// It reports a changed value as ErrTampered, which fails the test in any call.
type bulkCodec struct{}

func (bulkCodec) Encode(v int64) ([]byte, error) {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], uint64(v))
	data := make([]byte, bulkSize(v))
	_, err := rand.NewChaCha8(seed).Read(data[copy(data, seed[:8]):])
	return data, err
}

func (b bulkCodec) Decode(data []byte) (int64, error) {
	if len(data) < bulkValueBytes {
		return 0, fmt.Errorf("%w: a value of %d bytes", copycat.ErrTampered, len(data))
	}
	v := int64(binary.BigEndian.Uint64(data))
	want, err := b.Encode(v)
	if err == nil && !bytes.Equal(data, want) {
		err = fmt.Errorf("%w: the padding of %d", copycat.ErrTampered, v)
	}
	return v, err
}

func openBulk(c *client, name string) func(context.Context) (*intMap, error) {
	return func(ctx context.Context) (*intMap, error) {
		return kv.Open[int64](ctx, c.node(), name, kv.WithCodec[int64](bulkCodec{}), kv.WithMaxValueBytes(largeValueBytes),
			kv.WithPlacement(c.placement()...), kv.WithSessionTTL(c.ttl()))
	}
}

// bulkWorkload overwrites a map of large registers from every process.
func bulkWorkload(w *world) (program, audit func(*client)) {
	if w.on["pods"] {
		w.reachSkipping()
	}
	var rs registers
	register := func(c *client, m *intMap) {
		rs.step(c, bulkKeys, func(ctx context.Context, key string, v int64) error {
			floor := c.floor("bulk")
			result, err := m.Put(ctx, key, v)
			if err == nil {
				reached(c, "bulk", floor+1, result.Revision)
			}
			return err
		}, func(ctx context.Context, key string) (int64, error) {
			e, err := m.Get(ctx, key)
			return e.Value, unlessAbsent(err)
		})
	}
	// check compares a copy with the others at its revision, which is at least floor.
	check := func(c *client, name string, floor int64) {
		inspect(c, openBulk(c, name), func(m *intMap) {
			view, ok := must(c, "view", viewOf(m))
			if !ok {
				return
			}
			if int64(view.Revision()) < floor {
				c.violated("stale bulk", "%s has revision %d, want at least %d", name, view.Revision(), floor)
			}
			if name == "bulk" { // a restored copy has revisions of its own
				contentOf(view).agree(c, name, view.Revision())
			}
		})
	}
	w.restored["bulk"] = func() func(*client, string) {
		floor := w.floor("bulk")
		return func(c *client, name string) { check(c, name, floor) }
	}
	program = func(c *client) { use(c, openBulk(c, "bulk"), register) }
	return program, func(c *client) {
		rs.check(c)
		for _, p := range w.c.Running() {
			check(w.client(c.ctx, p, "bulk-audit"), "bulk", w.floor("bulk"))
		}
	}
}

// reachSkipping fills the bulk map through the first node, and fails the test unless that takes the paths that save
// WAN traffic. It writes zeros, which a register counts as no value.
func (w *world) reachSkipping() {
	ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Minute)
	defer cancel()
	must := func(err error) {
		if err != nil {
			w.t.Fatalf("filling the bulk map: %v", err)
		}
	}
	time.Sleep(15 * second) // the nodes measure their round trips
	var maps []*intMap
	open := func(node int) {
		m, err := openBulk(w.client(ctx, w.c.Process(node), "bulk"), "bulk")(ctx)
		must(err)
		maps = append(maps, m)
	}
	status := func(node int) copycat.StructureStatus {
		s, _ := w.c.Node(node).DataStructureStatus(copycat.NamedID("bulk"))
		return s
	}
	overwriteUntil := func(what string, ok func() bool) {
		for rounds := 0; !ok(); rounds++ {
			if rounds == 10 {
				w.describe()
				w.t.Fatalf("not reached: %s", what)
			}
			for key := range bulkKeys {
				_, err := maps[0].Put(ctx, fmt.Sprint("register/", key), 0)
				must(err)
			}
			time.Sleep(5 * second) // for a snapshot and its transfers
		}
	}
	open(0)
	must(maps[0].SetHistory(ctx, 1, 1)) // or the state would grow with the log
	overwriteUntil("a log to catch up with", func() bool { return status(0).Commits > bulkKeys })

	pod := w.nodes() - 1
	if w.dataCenter(pod) == w.dataCenter(0) {
		pod--
	}
	voter := pod % dataCenters
	before := w.sentAcrossSites(pod)
	open(pod)
	overwriteUntil("the pod takes a shared snapshot", func() bool { return status(pod).Snapshot > bulkKeys+1 })
	if got := w.sentAcrossSites(pod) - before; got > bulkKeys*bulkValueBytes/2 {
		w.fail("delegate", "node %d has got %d bytes from other sites", pod, got)
	}
	// A replica that is still fetching a snapshot does not quiesce.
	overwriteUntil("a site skips a snapshot", func() bool { return status(voter).Snapshot < status(0).Snapshot })
	time.Sleep(10 * second)
	if s := status(voter); !s.Quiet || s.Snapshot == status(0).Snapshot {
		w.fail("skipping", "node %d has not skipped snapshot %d: %+v", voter, status(0).Snapshot, s)
	}
	for _, m := range maps {
		must(m.Close(ctx))
	}
}

// sentAcrossSites returns the bytes that the other sites have sent to a node.
func (w *world) sentAcrossSites(node int) (bytes int64) {
	for from := range w.c.Len() {
		if w.dataCenter(from) != w.dataCenter(node) {
			bytes += w.c.Net.SentTo(virtual.Host(from), virtual.Host(node))
		}
	}
	return bytes
}
