package snapfiles

import (
	"context"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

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
func (st *Store) pace(ctx context.Context, p *pacer, n int) error {
	if p.rate < 0 {
		return nil
	}
	if wait := p.reserve(st.env.Clock.Now(), n); wait > 0 {
		return st.env.Sleep(ctx, wait)
	}
	return nil
}

// PacedReader charges what is read to the bandwidth for received snapshots.
func (st *Store) PacedReader(ctx context.Context, from io.Reader) io.Reader {
	return &pacedReader{ctx, st, from}
}

// PacedWriter charges what is written to the bandwidth for sent snapshots.
func (st *Store) PacedWriter(ctx context.Context, to io.Writer) io.Writer {
	return &pacedWriter{ctx, st, to}
}

// pacedReader and pacedWriter let a snapshot's bytes pass no faster than the
// host's bandwidth for them, so that commits have room beside them.
type pacedReader struct {
	ctx  context.Context
	st   *Store
	from io.Reader
}

func (r *pacedReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	if n > 0 {
		if werr := r.st.pace(r.ctx, &r.st.inbound, n); werr != nil {
			return n, werr
		}
	}
	return n, err
}

// pacedWriter is pacedReader for what this node sends.
type pacedWriter struct {
	ctx context.Context
	st  *Store
	to  io.Writer
}

// Transfers that share the bandwidth take turns, each for sendTurn or for leastSent bytes. Long turns
// cost fewer timers and system calls, but commits wait behind their bursts, and a receiver gives up
// after fetchStall without one.
const (
	sendTurn  = time.Millisecond
	leastSent = 32 << 10
)

func (w *pacedWriter) Write(b []byte) (n int, _ error) {
	p := &w.st.outbound
	if p.rate < 0 {
		return w.to.Write(b)
	}
	turn := max(leastSent, p.rate/int64(time.Second/sendTurn))
	for n < len(b) {
		piece := b[n:][:min(int64(len(b)-n), turn)]
		if err := w.st.pace(w.ctx, p, len(piece)); err != nil {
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
func (st *Store) paceSnapshotWrite(n int) error {
	w := &st.snapshotWrites
	if w.rate > 0 && w.logIsIdle(st.env.Clock.Now()) {
		return st.env.Ctx.Err()
	}
	return st.pace(st.env.Ctx, &w.pacer, n)
}

// pacedSnapshotWriter writes a snapshot as fast as one may be made here.
type pacedSnapshotWriter struct {
	st      *Store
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
			began := w.st.env.Clock.Now()
			w.err = w.st.paceSnapshotWrite(len(piece))
			w.waited.Add(int64(w.st.env.Clock.Now().Sub(began)))
		}
		if w.err == nil {
			var wrote int
			wrote, w.err = w.to.Write(piece)
			if w.unnoted += wrote; w.unnoted >= writePiece { // a state machine may write a few bytes at a time
				w.st.makes.moved(w, w.st.env.Clock.Now())
				w.unnoted = 0
			}
			n += wrote
		}
	}
	return n, w.err
}
