package archive

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// So many bases are uploaded at once. A large one has more than one part.
	smallUploads, largeUploads = 8, 2
	// exportTimeout bounds the wait for a group's quorum.
	exportTimeout = 5 * time.Second

	// A changed structure gets a new base after maxBaseAge, and for other reasons not before minBaseAge.
	minBaseAge, maxBaseAge = 10 * time.Second, 24 * time.Hour
	// spareLog is how much archived log is never worth a new base, and spareExtents in how many data objects.
	spareLog, spareExtents = 256 << 10, 32
)

// wantsBase reports whether a new base would free a key, or make a restore much cheaper. Each is paid for by
// at least half its size in new entries, or by a day.
func (s *structure) wantsBase(now instant) bool {
	age := now - s.Base.Time
	if age < span(minBaseAge) || len(s.Log) == 0 && len(s.Keys) < 2 {
		return false
	}
	log, objects := s.logBytes(), int64(0)
	for _, e := range s.Log {
		if e.Object != "" {
			objects++
		}
	}
	size := s.Base.Bytes + log
	return len(s.Keys) > 1 && !s.Head.OldKeys || len(s.Log) > 0 && age >= span(maxBaseAge) ||
		log > s.Base.Bytes/2+spareLog && size > s.Head.Bytes*3/2 || objects > spareExtents+size/largePage
}

// uploader bounds a writer's uploads. There is at most one for each structure, and each waits for a slot.
type uploader struct {
	small, large chan struct{}
	pending      *atomic.Int64
}

func newUploader() uploader {
	return uploader{make(chan struct{}, smallUploads), make(chan struct{}, largeUploads), new(atomic.Int64)}
}

// hasRoom reports whether a base that is not urgent may start.
func (u uploader) hasRoom() bool { return u.pending.Load() < smallUploads }

// upload writes a base beside the rounds.
type upload struct {
	name   string
	began  time.Time
	last   atomic.Uint64 // the index of its last entry, once that is known
	cancel context.CancelFunc
	done   chan struct{}

	// Set before done is closed.
	base base
	head head
	keys []copycat.KeyID
	took time.Duration
	err  error
}

func (u *upload) isDone() bool {
	select {
	case <-u.done:
		return true
	default:
		return false
	}
}

func (u *upload) failed() bool { return u.isDone() && u.err != nil }

func (u *upload) await(ctx context.Context, until time.Time) {
	select {
	case <-u.done:
	case <-time.After(time.Until(until)):
	case <-ctx.Done():
	}
}

// startBase starts an upload, unless the group is known to have no leader. That would only take a slot from others.
func (c *collector) startBase(t *track) {
	holders, slots := c.survey.Replicas[t.group], c.bases.small
	if len(holders) > 0 && t.err != nil && !slices.ContainsFunc(holders, func(h archiving.Holding) bool { return h.Led }) {
		return
	}
	if slices.ContainsFunc(holders, func(h archiving.Holding) bool { return h.Bytes > partSize }) {
		slots = c.bases.large
	}
	w, group, hints := c.writer, t.group, t.hints
	ctx, cancel := context.WithCancel(w.ctx)
	u := &upload{name: dataName(c.state.Seq + 1), began: time.Now(), cancel: cancel, done: make(chan struct{})}
	u.base, t.upload = base{Name: u.name, Recovery: group.Incarnation.Recovery, Time: c.began}, u
	w.bases.pending.Add(1)
	w.tasks.Go(func() {
		defer close(u.done)
		defer cancel()
		defer w.bases.pending.Add(-1)
		select {
		case slots <- struct{}{}:
			began := time.Now()
			u.err = u.run(ctx, w, group, hints)
			u.took = time.Since(began)
			<-slots
		case <-ctx.Done():
			u.err = ctx.Err()
		}
	})
}

// run copies an export to the store, and checks on the way that it could be restored.
func (u *upload) run(ctx context.Context, w *writer, group id.Group, hints []id.Node) error {
	timeout := time.AfterFunc(exportTimeout, u.cancel)
	x, err := w.node.Host().Export(ctx, group, hints, nil)
	if !timeout.Stop() && err != nil {
		return fmt.Errorf("%w or no readable replica within %s", copycat.ErrNoQuorum, exportTimeout)
	} else if err != nil {
		return err
	}
	defer func() { _ = x.Close() }() // it was only read
	var start bytes.Buffer
	h, err := readHead(io.TeeReader(x, &start))
	if err != nil {
		return err
	}
	u.last.Store(h.LastIndex)
	var snapshot grouppb.State
	if err := snapshot.Unmarshal(h.State); err != nil {
		return malformed(err)
	}
	log := &fingerprinter{left: h.LastIndex - snapshot.Index}
	parts := &partWriter{ctx: ctx, timeline: w.timeline, base: &u.base, part: make([]byte, 0, min(x.Info.Bytes+int64(start.Len()), partSize))}
	info, err := raftgroup.VerifyExport(io.TeeReader(io.MultiReader(&start, io.TeeReader(x, log)), parts), group.Structure)
	if err == nil && len(parts.part) > 0 {
		err = parts.flush()
	}
	if err != nil {
		return err
	}
	u.base.Index, u.base.Snapshot, u.keys = h.LastIndex, h.SnapshotBytes, info.Keys
	u.head = head{Index: h.LastIndex, Commits: h.Commits, Bytes: info.Bytes, OldKeys: len(info.Keys) > 1, fingerprint: log.fingerprint}
	u.head.Options, err = h.Options.Marshal()
	return err
}

// partWriter stores a base.
type partWriter struct {
	ctx      context.Context
	timeline *timeline
	base     *base
	part     []byte
}

func (w *partWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		n := min(len(rest), partSize-len(w.part))
		w.part, rest = append(w.part, rest[:n]...), rest[n:]
		if len(w.part) < partSize {
			break
		}
		if err := w.flush(); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

func (w *partWriter) flush() error {
	if w.base.Bytes >= maxBase {
		return errors.New("the structure is larger than 1 TiB")
	}
	stored, err := w.timeline.put(w.ctx, w.timeline.name+data+w.base.part(w.base.Bytes/partSize), w.part)
	w.base.Bytes, w.base.Stored, w.part = w.base.Bytes+int64(len(w.part)), w.base.Stored+stored.size, w.part[:0]
	return err
}

// dataName returns a new name for data objects that no round before seq refers to.
func dataName(seq uint64) string { return number(seq) + "-" + rand.Text()[:16] }

// packer stores extents in data objects. It is safe for concurrent use.
type packer struct {
	ctx      context.Context
	timeline *timeline
	name     string
	size     int
	uploads  errgroup.Group

	mu    iolock.Mutex
	count int
	pack  []byte
}

func (t *timeline) newPacker(ctx context.Context, seq uint64, size int) *packer {
	p := &packer{ctx: ctx, timeline: t, name: dataName(seq), size: size}
	p.uploads.SetLimit(largeUploads)
	return p
}

func (p *packer) object() string { return p.name + "-" + strconv.Itoa(p.count) }

// add returns an extent as it will be stored. It blocks while the store is behind.
func (p *packer) add(e extent) extent {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.pack) > 0 && len(p.pack)+e.Size > p.size {
		p.flushLocked()
		p.pack = make([]byte, 0, p.size)
	}
	e.Object, e.Offset, p.pack, e.entries = p.object(), len(p.pack), append(p.pack, e.entries...), nil
	return e
}

func (p *packer) flushLocked() {
	name, content := p.timeline.name+data+p.object(), p.pack
	p.count, p.pack = p.count+1, nil
	p.uploads.Go(func() error {
		_, err := p.timeline.put(p.ctx, name, content)
		return err
	})
}

// finish waits until everything is stored.
func (p *packer) finish() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.pack) > 0 {
		p.flushLocked()
	}
	return p.uploads.Wait()
}
