package snapfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

// fetchStall is how long a transfer may stand still before another holder is
// tried. There is no limit on a whole transfer: one that moves is not given up.
const fetchStall = 15 * time.Second

// slowBytes is how much a transfer must bring per fetchStall while there is another holder to try.
const slowBytes = 1 << 20

// errSlow says that a transfer was left for another holder.
var errSlow = errors.New("transfer is slow")

// errStalled says that a transfer stood still for too long.
var errStalled = errors.New("transfer stands still")

// ErrNothingCame says that not a byte of a snapshot was to be had.
var ErrNothingCame = errors.New("nothing came")

// Fetch gets a snapshot's file from one holder after the other. What came in
// vain stays for the next try; received tells how many bytes that is. What is left of
// older ones makes room first: they may not come again.
//
// job is the caller, if that is a job of the transfer workers: after ErrPostponed it is queued again. A job leaves a
// slow holder for the next one, and awaits it only if all others fail. A new replica holds no worker, so it stays:
// the snapshot may be replaced meanwhile, and only an open transfer could still finish.
func (st *Store) Fetch(dir Dir, ref snapshot.Ref, holder id.Node, members []id.Node, job func()) (_ *grouplog.State, received int64, _ error) {
	defer st.slots.wake(st.env.Jobs.Transfers)
	st.removeDropped(dir)
	cleared := dir.Files.clear(st.env.Snapshots, dir.LocalID)
	s, err := st.SnapshotState(dir, ref)
	if err == nil && ref == dir.Files.Names()[0] {
		err = st.env.Snapshots.Verify(dir.LocalID, ref) // it could not be read; another copy may have replaced it since
	}
	if err == nil {
		return s, 0, st.env.Snapshots.Confirm(dir.LocalID) // found, perhaps of a process that ended amid its commit
	}
	errs := []error{fmt.Errorf("group %s: snapshot %d: no holder reached", dir.Key, ref.Index), cleared}
	if _, damaged := errors.AsType[*snapshot.DamageError](err); damaged {
		st.env.Logger.Error("snapshot damaged: set aside, fetching it again", "group", dir.Key.String(), "snapshot", ref.Index, "error", err)
		errs = append(errs, dir.Files.change(func() error { return st.env.Snapshots.SetAside(dir.LocalID, ref) }))
	}
	sources := st.env.ProbedSources(dir.Key.Structure, holder, members)
	for i, holders := 0, len(sources); i < len(sources); i++ {
		node, began := sources[i], st.env.Clock.Now()
		if job != nil && !st.slots.take(node, job) {
			return nil, received, ErrPostponed
		}
		var watch watcher
		if job != nil && i < holders-1 {
			watch = func(from io.Reader) io.Reader { return &impatientReader{from: from, now: st.env.Clock.Now} }
		}
		n, err := st.fetchFrom(dir, ref, node, watch)
		if job != nil {
			st.slots.release(node)
			st.slots.wake(st.env.Jobs.Transfers)
		}
		received += n
		if err == nil {
			s, err := st.SnapshotState(dir, ref)
			return s, received, err
		}
		if st.env.Ctx.Err() != nil || errors.Is(err, errReplicaRemoved) {
			return nil, received, err
		}
		if now := st.env.Clock.Now(); errors.Is(err, errStalled) || errors.Is(err, errSlow) || n == 0 && now.Sub(began) >= st.env.CallTimeout {
			st.env.NoteStalled(node, now)
		}
		if errors.Is(err, errSlow) {
			sources = append(sources, node)
		}
		errs = append(errs, fmt.Errorf("from node %s: %w", node, err))
	}
	if received == 0 {
		errs = append(errs, ErrNothingCame)
	}
	return nil, received, errors.Join(errs...)
}

// watcher wraps a transfer's stream, to end it with errSlow if it is too slow.
type watcher func(io.Reader) io.Reader

// fetchFrom gets a snapshot's file from one node. received is how many bytes that brought. watch may be nil.
func (st *Store) fetchFrom(dir Dir, ref snapshot.Ref, node id.Node, watch watcher) (received int64, err error) {
	var r *snapshot.Receiver
	if err := dir.Files.change(func() (err error) { r, err = st.env.Snapshots.Receive(dir.LocalID, ref); return err }); err != nil {
		return 0, err
	}
	received, err = st.receiveFrom(dir, r, ref, node, watch)
	if err != nil {
		return received, errors.Join(withNewerFormat(err), r.Close()) // the part that came stays, for the next try
	}
	return received, errors.Join(dir.Files.change(r.Commit), r.Close())
}

// FetchRequest names a snapshot of a group.
func FetchRequest(key id.Group, ref snapshot.Ref) *grouppb.FetchRequest {
	return &grouppb.FetchRequest{
		Structure: key.Structure[:], Birth: key.Incarnation.Birth, Recovery: key.Incarnation.Recovery, Ref: grouplog.EncodeRef(ref),
	}
}

// receiveFrom copies what another node streams, from where the file here ends. It gives up
// when nothing has come for fetchStall.
func (st *Store) receiveFrom(dir Dir, r *snapshot.Receiver, ref snapshot.Ref, node id.Node, watch watcher) (received int64, err error) {
	key, req := dir.Key, FetchRequest(dir.Key, ref)
	req.Offset = r.Offset()
	ctx, cancel := context.WithCancelCause(st.env.Ctx)
	defer cancel(nil)
	stall := time.AfterFunc(fetchStall, func() { cancel(fmt.Errorf("%w for %s", errStalled, fetchStall)) })
	defer stall.Stop()
	in, err := st.env.Network.Fetch(ctx, node, grouplog.Marshal(req))
	if err != nil {
		return 0, errors.Join(err, context.Cause(ctx))
	}
	defer in.Close() // again, perhaps: closing twice does nothing
	// Not every stream hears of the context while it is read: closing it ends the read.
	closed := make(chan struct{})
	stop := context.AfterFunc(ctx, func() { defer close(closed); in.Close() })
	defer func() {
		if !stop() {
			<-closed
		}
	}()
	moved := func(n int) error {
		st.received.Add(uint64(n))
		dir.Files.Lost.Store(false)
		if dir.Files.Gone.Load() {
			return fmt.Errorf("group %s: %w", key, errReplicaRemoved)
		}
		return nil
	}
	var from io.Reader = &movingReader{in, stall, moved}
	if watch != nil {
		from = watch(from)
	}
	received, err = io.Copy(r, &pacedReader{ctx, st, from})
	if err != nil {
		err = errors.Join(err, context.Cause(ctx))
	}
	return received, err
}

// movingReader tells that a stream moves, and hears whether it is still wanted. What this
// node does between two reads is no stall: it may have to wait for its share of the bandwidth.
type movingReader struct {
	io.Reader
	stall *time.Timer
	moved func(n int) error
}

func (m *movingReader) Read(p []byte) (int, error) {
	m.stall.Reset(fetchStall)
	n, err := m.Reader.Read(p)
	m.stall.Stop()
	if n > 0 {
		if merr := m.moved(n); merr != nil {
			return n, merr
		}
	}
	return n, err
}

// impatientReader fails when it has waited for fetchStall, in sum, and has got less than slowBytes.
type impatientReader struct {
	from   io.Reader
	now    func() time.Time
	waited time.Duration
	bytes  int
}

func (r *impatientReader) Read(p []byte) (int, error) {
	if r.waited >= fetchStall {
		return 0, fmt.Errorf("%w: %d bytes in %s", errSlow, r.bytes, r.waited)
	}
	began := r.now()
	n, err := r.from.Read(p)
	r.waited, r.bytes = r.waited+r.now().Sub(began), r.bytes+n
	if r.bytes >= slowBytes {
		r.waited, r.bytes = 0, 0
	}
	return n, err
}
