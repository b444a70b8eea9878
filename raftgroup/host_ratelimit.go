package raftgroup

import (
	"context"
	"io"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/copycat-replication/copycat/id"
)

const (
	// placementBurst and placementRefill bound how many replicas the leaders on one node
	// begin to place: that many at once, and then that many a second. A node that
	// dies takes thousands of replicas with it.
	placementBurst  = 16
	placementRefill = 8
	// maxPlaced bounds the replicas that this node is getting because leaders
	// asked for it, at the same time. Those that are stuck do not count.
	maxPlaced = 8
)

// newPlacementLimiter returns a full token bucket for the placements of one node's leaders.
func newPlacementLimiter() *rate.Limiter { return rate.NewLimiter(placementRefill, placementBurst) }

// pacer spreads bytes over time: at most rate a second, after a burst of what
// a tenth of a second allows.
type pacer struct {
	rate    int64 // negative: unlimited
	limiter *rate.Limiter
}

func newPacer(bytesPerSecond int64) pacer {
	burst := int(min(max(bytesPerSecond/10, 1), math.MaxInt32))
	return pacer{rate: bytesPerSecond, limiter: rate.NewLimiter(rate.Limit(bytesPerSecond), burst)}
}

// reserve books n bytes, and says how long to wait before they are sent. The caller waits
// only for earlier reservations, so a transfer on an idle node starts at once.
func (p *pacer) reserve(now time.Time, n int) time.Duration {
	var untilLastByte time.Duration
	burst := p.limiter.Burst() // the limiter refuses a larger reservation
	for left := n; left > 0; left -= burst {
		untilLastByte = p.limiter.ReserveN(now, min(left, burst)).DelayFrom(now)
	}
	return max(untilLastByte-p.duration(int64(n)), 0)
}

// duration is how long so many bytes take at the pacer's rate.
func (p *pacer) duration(bytes int64) time.Duration {
	if p.rate <= 0 {
		return 0
	}
	return time.Duration(float64(bytes) / float64(p.rate) * float64(time.Second))
}

// pace waits until n more bytes of snapshots may pass in one direction.
func (h *Host) pace(ctx context.Context, p *pacer, n int) error {
	if p.rate < 0 {
		return nil
	}
	if wait := p.reserve(h.cfg.Clock.Now(), n); wait > 0 {
		return h.sleep(ctx, wait)
	}
	return nil
}

// pacedReader and pacedWriter let a snapshot's bytes pass no faster than the
// host's bandwidth for them, so that commits have room beside them.
type pacedReader struct {
	ctx  context.Context
	h    *Host
	from io.Reader
}

func (r *pacedReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	if n > 0 {
		if werr := r.h.pace(r.ctx, &r.h.inbound, n); werr != nil {
			return n, werr
		}
	}
	return n, err
}

// pacedWriter is pacedReader for what this node sends.
type pacedWriter struct {
	ctx context.Context
	h   *Host
	to  io.Writer
}

// Transfers that share the bandwidth take turns, each for sendTurn or for leastSent bytes. Long turns
// cost fewer timers and system calls, but a receiver gives up after fetchStall without one.
const (
	sendTurn  = 5 * time.Millisecond
	leastSent = 32 << 10
)

func (w *pacedWriter) Write(b []byte) (n int, _ error) {
	p := &w.h.outbound
	if p.rate < 0 {
		return w.to.Write(b)
	}
	turn := max(leastSent, p.rate/int64(time.Second/sendTurn))
	for n < len(b) {
		piece := b[n:][:min(int64(len(b)-n), turn)]
		if err := w.h.pace(w.ctx, p, len(piece)); err != nil {
			return n, err
		}
		wrote, err := w.to.Write(piece)
		if n += wrote; err != nil {
			return n, err
		}
	}
	return n, nil
}

const (
	// writePiece is how much of a snapshot is written at a time: a chunk of its file.
	writePiece = 256 << 10
	// logIdleTime is how long nothing may have been appended on this node for a
	// snapshot to be made as fast as that goes.
	logIdleTime = 100 * time.Millisecond
)

// writePacer bounds how fast snapshots are made while the node's log is written:
// to hash, copy and write them takes the processor and the disk from
// everybody's changes, and their own consumer waits for nothing else.
type writePacer struct {
	pacer
	appends atomic.Uint64 // handed to the log so far
	answers atomic.Uint64 // of those, answered

	mu    sync.Mutex
	seen  uint64 // of appends
	since time.Time
}

// logIsIdle reports whether nothing has been appended for a while. What it does not
// know it takes for busy, and so a log that owes an answer: proposers that wait for a stalled disk append nothing.
func (w *writePacer) logIsIdle(now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := w.appends.Load(); n != w.seen || n != w.answers.Load() || w.since.IsZero() {
		w.seen, w.since = n, now
	}
	return now.Sub(w.since) >= logIdleTime
}

// paceSnapshotWrite waits until n more bytes of a snapshot may be made here.
func (h *Host) paceSnapshotWrite(n int) error {
	w := &h.snapshotWrites
	if w.rate > 0 && w.logIsIdle(h.cfg.Clock.Now()) {
		return h.ctx.Err()
	}
	return h.pace(h.ctx, &w.pacer, n)
}

// pacedSnapshotWriter writes a snapshot as fast as one may be made here.
type pacedSnapshotWriter struct {
	h       *Host
	to      io.Writer
	waited  *atomic.Int64 // gets the nanoseconds that pacing takes; nil: it is not paced
	unnoted int           // bytes since makes has last heard of it
	err     error         // the first one, for good
}

// Write implements io.Writer.
func (w *pacedSnapshotWriter) Write(p []byte) (n int, err error) {
	for n < len(p) && w.err == nil {
		piece := p[n:min(len(p), n+writePiece)]
		if w.waited != nil {
			began := w.h.cfg.Clock.Now()
			w.err = w.h.paceSnapshotWrite(len(piece))
			w.waited.Add(int64(w.h.cfg.Clock.Now().Sub(began)))
		}
		if w.err == nil {
			var wrote int
			wrote, w.err = w.to.Write(piece)
			if w.unnoted += wrote; w.unnoted >= writePiece { // a state machine may write a few bytes at a time
				w.h.makes.moved(w, w.h.cfg.Clock.Now())
				w.unnoted = 0
			}
			n += wrote
		}
	}
	return n, w.err
}

const (
	// warningInterval and maxWarningLines bound how often it is logged that a node's
	// messages are refused, or that a snapshot does not come from there. A node of
	// another version, or a broken one, sends some with each heartbeat of each
	// group, and of thousands of groups each tries again every other second.
	warningInterval = time.Minute
	maxWarningLines = 3 // there may be more than one reason
	// maxWarnedPeers bounds the nodes of which that is remembered.
	maxWarnedPeers = 1024
)

// peerWarnings are what was logged of other nodes' messages. It has a lock of its
// own, which is held over no call of anybody else's.
type peerWarnings struct {
	mu sync.Mutex
	of map[id.Node]*warningWindow
}

// warningWindow counts what was logged of one node since it began.
type warningWindow struct {
	began      time.Time
	lines      int
	suppressed int // since a line was last logged
}

// due reports whether a refusal is to be logged, and how many were not, since.
func (w *peerWarnings) due(node id.Node, now time.Time) (due bool, suppressed int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	x := w.of[node]
	if x == nil {
		if w.of == nil || len(w.of) >= maxWarnedPeers {
			w.of = make(map[id.Node]*warningWindow)
		}
		x = &warningWindow{began: now}
		w.of[node] = x
	}
	if now.Sub(x.began) >= warningInterval {
		x.began, x.lines = now, 0
	}
	if x.lines >= maxWarningLines {
		x.suppressed++
		return false, 0
	}
	x.lines++
	suppressed, x.suppressed = x.suppressed, 0
	return true, suppressed
}

// warnPeer logs what is wrong with what a node sends, or does not, now and then.
func (h *Host) warnPeer(log *slog.Logger, node id.Node, text string, args ...any) {
	due, suppressed := h.peerWarnings.due(node, h.cfg.Clock.Now())
	if !due {
		return
	}
	args = append(args, "peer", node.String())
	if suppressed > 0 {
		args = append(args, "left_out", suppressed)
	}
	log.Warn(text, args...)
}
