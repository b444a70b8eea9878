package load

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// Consumer is the data structure of one node: for each proposer of the
// structure, the last number applied. Applied, Snapshot and Restore are called
// by one goroutine at a time; Failed and Settled may be called from any.
type Consumer struct {
	load      *Load
	seat      int
	node      int // whose proposals it receives; -1 at a seat that only looks on
	structure int
	base      uint64            // number of the lane of node 0
	last      []atomic.Uint64   // by node: last number applied
	passed    map[uint64]bool   // headers of the numbers that were passed over, of a system without order
	awaited   atomic.Uint64     // len(passed), for other goroutines
	restored  map[uint64]uint64 // by node, without order: the highest number in the last snapshot
	// own is nil while nothing is proposed here. It is set when the load
	// begins; a snapshot may come before that.
	own atomic.Pointer[lane]

	hist    *latencies
	slices  []uint64 // operations applied, by second of the window
	applied uint64   // in the window
	slowest int64
	at      int64      // when the last of its own was applied
	began   int64      // when the first was
	gap     int64      // the longest time without one that began in the window
	settled bool       // by Settled, not by Applied
	settle  sync.Mutex // for Settled
	broken  uint64     // numbers that were repeated, out of order or foreign
	missing uint64     // numbers that were passed over, and did not come later; those of failed proposals may be

	skipped atomic.Uint64 // numbers that came in a snapshot, behind others that were applied

	resuming bool  // the load continues another one, and nothing new was applied here yet
	resumed  int64 // when that was

	failed atomic.Uint64
}

// errOrder says that a consumer saw what a replicated log must not show.
var errOrder = errors.New("order is broken")

// maxState bounds a snapshot: it is one slice of bytes.
const maxState = 8 << 30

func newConsumer(l *Load, seat, structure int) *Consumer {
	node := seat
	if seat >= l.plan.Nodes {
		node = -1
	}
	return &Consumer{
		load: l, seat: seat, node: node, structure: structure, settled: l.plan.Blocking,
		base: laneTag(l.plan, 0, structure) >> sequenceBits, last: make([]atomic.Uint64, l.plan.Nodes, max(l.plan.Nodes, 8)), // a cache line of its own
	}
}

// take makes the consumer the receiving end of a lane.
func (c *Consumer) take(ln *lane, hist *latencies) {
	c.hist = hist
	c.slices = make([]uint64, int(math.Ceil(c.load.plan.Seconds)))
	c.own.Store(ln)
}

// Applied takes the next commit of the structure at this node. It does not
// keep the payload.
func (c *Consumer) Applied(payload []byte) {
	if len(payload) < HeaderBytes {
		c.breach(0, 0)
		return
	}
	header := binary.LittleEndian.Uint64(payload)
	node, seq := header>>sequenceBits-c.base, header&sequenceMask
	if node >= uint64(len(c.last)) || len(payload) != c.load.plan.payloadOf(c.structure) {
		c.breach(node, seq)
		return
	}
	last := c.last[node].Load()
	switch {
	case seq == last+1:
	case seq > last:
		c.missing += seq - last - 1
		if c.load.unordered {
			c.pass(header-(seq-last-1), header)
		}
	case c.passed[header]:
		delete(c.passed, header)
		c.awaited.Store(uint64(len(c.passed)))
		c.missing--
	case seq < c.restored[node]: // a snapshot does not say which lower numbers are still to come
	default:
		c.breach(node, seq)
	}
	c.last[node].Store(max(last, seq))
	if c.resuming && seq > c.load.sentBefore[laneTag(c.load.plan, int(node), c.structure)] {
		c.resuming, c.resumed = false, c.load.now()
	}
	if int(node) == c.node && !c.settled {
		c.record(seq)
	}
}

// pass notes headers that may still come.
func (c *Consumer) pass(from, below uint64) {
	if c.passed == nil {
		c.passed = make(map[uint64]bool)
	}
	for ; from < below; from++ {
		c.passed[from] = true
	}
	c.awaited.Store(uint64(len(c.passed)))
}

// SettledElsewhere says that what this node proposes is settled by Settled
// alone: for systems that answer a proposer before, or without, handing it what
// was applied. To be called before the load begins.
func (c *Consumer) SettledElsewhere() { c.settled = true }

// Settled takes the system's word that a proposal of this node is committed,
// and applied at this node.
func (c *Consumer) Settled(payload []byte) {
	c.settle.Lock()
	defer c.settle.Unlock()
	c.record(binary.LittleEndian.Uint64(payload) & sequenceMask)
}

func (c *Consumer) breach(node, seq uint64) {
	c.broken++
	var last uint64
	if node < uint64(len(c.last)) {
		last = c.last[node].Load()
	}
	c.load.note(fmt.Errorf("%w: structure %d at seat %d applied number %d of node %d after %d", errOrder, c.structure, c.seat, seq, node, last))
}

// record settles a number of this node's own lane.
func (c *Consumer) record(seq uint64) {
	own := c.own.Load()
	if own == nil {
		if seq > c.load.sentBefore[c.tag()] {
			c.breach(uint64(c.node), seq)
		}
		return // of an earlier load
	}
	if seq < own.first {
		return
	}
	sent := own.ring.take(seq)
	if sent == 0 {
		return // a repetition, which was counted above, or a failure that was not one
	}
	c.count(sent)
	own.complete()
}

// count records an operation that ends now, and returns the time.
func (c *Consumer) count(sent int64) int64 {
	now := c.load.now()
	if now >= c.load.start && now < c.load.end {
		c.applied++
		c.slices[(now-c.load.start)/int64(time.Second)]++
	}
	if c.at < c.load.end { // to cut it off there would make a long outage look short
		c.gap = max(c.gap, now-max(c.at, c.load.start))
	}
	if c.began == 0 {
		c.began = now
	}
	c.at = now
	if sent >= c.load.start {
		latency := now - sent
		c.slowest = max(c.slowest, latency)
		c.hist.record(latency)
	}
	return now
}

func (c *Consumer) tag() uint64 { return laneTag(c.load.plan, c.node, c.structure) }

// Handed is the number of changes that the consumer has, of all nodes. It may be called from any goroutine.
func (c *Consumer) Handed() (n uint64) {
	for i := range c.last {
		n += c.last[i].Load()
	}
	return n - min(n, c.awaited.Load()) // without order, the highest number need not come last
}

// Skipped counts the changes that came within a snapshot, because the consumer lagged. It may be called from any goroutine.
func (c *Consumer) Skipped() uint64 { return c.skipped.Load() }

// silence is the longest time without an own proposal that was applied; where none
// came any more, up to the window's end.
func (c *Consumer) silence() time.Duration {
	return time.Duration(max(c.gap, c.load.end-max(c.at, c.load.start)))
}

// Failed settles a proposal of this node that will not be applied.
func (c *Consumer) Failed(payload []byte, err error) {
	c.load.note(err)
	c.failed.Add(1)
	if own := c.own.Load(); own != nil && len(payload) >= HeaderBytes {
		own.fail(binary.LittleEndian.Uint64(payload) & sequenceMask)
	}
}

// Snapshot serializes the state, for systems that ask for it. Before anything
// was applied it is small: what a structure begins with may be bounded.
func (c *Consumer) Snapshot() []byte {
	head, size := c.snapshotHead()
	b := append(make([]byte, 0, size), head...)
	for len(b) < cap(b) {
		b = append(b, c.load.template[:min(len(c.load.template), cap(b)-len(b))]...)
		// Go cannot preempt a copy. The collector would spin on the second core until the loop ends, which stalls the node.
		runtime.Gosched()
	}
	return b
}

// Capture is Snapshot for systems that take a stream. It never holds the state in memory, and the function that it
// returns may run beside Applied.
func (c *Consumer) Capture() func(io.Writer) error {
	head, size := c.snapshotHead()
	return func(w io.Writer) error {
		_, err := w.Write(head)
		for rest := size - int64(len(head)); rest > 0 && err == nil; rest -= int64(len(c.load.template)) {
			_, err = w.Write(c.load.template[:min(int64(len(c.load.template)), rest)])
		}
		return err
	}
}

// snapshotHead returns the bytes with which a snapshot begins, and its whole size.
func (c *Consumer) snapshotHead() (head []byte, size int64) {
	size = int64(8 * len(c.last))
	for n := range c.last {
		last := c.last[n].Load()
		if head = binary.LittleEndian.AppendUint64(head, last); last > 0 {
			size = max(size, c.load.plan.State)
		}
	}
	return head, size
}

// Restore replaces the state by a snapshot. What the snapshot holds of this
// node's own proposals has been applied by it.
func (c *Consumer) Restore(b []byte) error {
	if n := int64(8 * len(c.last)); int64(len(b)) != n && int64(len(b)) != max(n, c.load.plan.State) {
		return fmt.Errorf("snapshot of structure %d has %d bytes, not those of %d nodes and %d of state", c.structure, len(b), len(c.last), c.load.plan.State)
	}
	if c.load.unordered {
		c.missing -= uint64(len(c.passed))
		c.passed, c.restored = nil, make(map[uint64]uint64)
		c.awaited.Store(0)
	}
	for n := range c.last {
		last := binary.LittleEndian.Uint64(b[8*n:])
		if c.load.unordered {
			c.restored[uint64(n)] = last
		}
		from := c.last[n].Swap(last)
		if from > 0 && last > from {
			c.skipped.Add(last - from)
		}
		if n == c.node && c.own.Load() != nil {
			for seq := max(from+1, c.own.Load().first); seq <= last; seq++ {
				c.record(seq)
			}
		}
	}
	return nil
}

// RestoreFrom is Restore for systems that hand out a stream. It holds the state once.
func (c *Consumer) RestoreFrom(r io.Reader) error {
	var b bytes.Buffer
	b.Grow(int(c.load.plan.State) + 8*len(c.last) + bytes.MinRead)
	if _, err := b.ReadFrom(r); err != nil {
		return err
	}
	return c.Restore(b.Bytes())
}
