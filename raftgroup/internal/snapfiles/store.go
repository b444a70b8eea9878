package snapfiles

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/snapshot"
)

// Store writes, fetches and serves the snapshot files of one node, within its bandwidth limits.
// Its methods are safe for concurrent use, and most of them wait for the disk or a peer.
type Store struct {
	env               *hostenv.Env
	inbound, outbound pacer
	snapshotWrites    writePacer
	makes             makes
	slots             sourceSlots
	received          atomic.Uint64
}

// NewStore returns the store of a host.
func NewStore(env *hostenv.Env) *Store {
	limit := env.SnapshotBandwidth
	return &Store{env: env, inbound: newPacer(limit), outbound: newPacer(limit), snapshotWrites: writePacer{pacer: newPacer(limit)}}
}

// Dir names the snapshot files of one replica.
type Dir struct {
	Key     id.Group
	LocalID uint64 // the replica's number in the log store
	Files   *Files
}

// NoteAppend records that an append was submitted to the log. Snapshots are paced while the log is busy.
func (st *Store) NoteAppend() { st.snapshotWrites.appends.Add(1) }

// NoteAppended records that the log has answered an append.
func (st *Store) NoteAppended() { st.snapshotWrites.answers.Add(1) }

// WriteTime is how long pacing may delay a snapshot of that size.
func (st *Store) WriteTime(size int64) time.Duration { return st.snapshotWrites.duration(size) }

// IsBusy reports whether so many snapshots are being written that leaders should postpone others.
func (st *Store) IsBusy(now time.Time) bool { return st.makes.isFull(now) }

// NoteRequest records that a leader on this node has requested a snapshot.
func (st *Store) NoteRequest(now time.Time) { st.makes.ask(now) }

// PaceInbound charges n received bytes to the bandwidth for snapshots, and waits if it is used up.
func (st *Store) PaceInbound(n int) error { return st.pace(st.env.Ctx, &st.inbound, n) }

// RemoveOld removes the files that are neither named by the log nor pinned.
func (st *Store) RemoveOld(dir Dir) {
	if err := dir.Files.retain(st.env.Snapshots, dir.LocalID); err != nil {
		st.env.Logger.Warn("old snapshots not removed", "group", dir.Key.String(), "error", err)
	}
}

// RemoveBefore is RemoveOld, and fails if a file from before an index has to stay.
func (st *Store) RemoveBefore(dir Dir, index uint64) error {
	if slices.ContainsFunc(dir.Files.keep(), func(ref snapshot.Ref) bool { return ref.Index != 0 && ref.Index < index }) {
		return errors.New("an older snapshot is in use")
	}
	return dir.Files.retain(st.env.Snapshots, dir.LocalID)
}

// removeDropped precedes each new file. That may need the space of a dropped one, whose removal job may still be queued.
func (st *Store) removeDropped(dir Dir) {
	if dir.Files.LetGo.Load() {
		st.RemoveOld(dir)
	}
}

// WriteSnapshot stores what a provider returned, with the state of the cursor
// that stands at the make. It runs on the consumer's goroutine, and waits now and
// then if it is to be paced.
func (st *Store) WriteSnapshot(dir Dir, s *grouplog.State, maker uint64, write func(io.Writer) error, paced bool) (snapshot.Ref, error) {
	to := &pacedSnapshotWriter{st: st}
	if paced {
		to.waited = &dir.Files.Paced
	}
	st.makes.begin(to, st.env.Clock.Now())
	defer st.makes.end(to)
	st.removeDropped(dir)
	encoded := s.Encode()
	var w *snapshot.Writer
	err := dir.Files.change(func() (err error) {
		w, err = st.env.Snapshots.Create(dir.LocalID, snapshot.Head{
			Structure: dir.Key.Structure, Incarnation: dir.Key.Incarnation,
			Index: s.Index, Term: s.Term, Commits: s.Commits, Clock: s.Clock, Maker: maker, State: encoded,
		})
		return err
	})
	if err != nil {
		return snapshot.Ref{}, err
	}
	defer w.Abort() // which does nothing after a commit; also if write panics, or ends its goroutine
	to.to = w
	err = write(to)
	if err = cmp.Or(to.err, err); err != nil { // the writer's own, whatever write made of it
		return snapshot.Ref{}, err
	}
	return dir.Files.commit(w)
}

// SnapshotState reads the applied state out of a snapshot's head.
func (st *Store) SnapshotState(dir Dir, ref snapshot.Ref) (*grouplog.State, error) {
	r, err := st.env.Snapshots.Open(dir.LocalID, ref)
	if err != nil {
		return nil, withNewerFormat(err)
	}
	defer r.Close()
	return StateOf(dir, r)
}

// withNewerFormat makes the store's error for a file of a newer version the one that users know.
func withNewerFormat(err error) error {
	if errors.Is(err, snapshot.ErrNewerFormat) {
		return fmt.Errorf("%w: %w", grouplog.ErrNewerFormat, err)
	}
	return err
}

// StateOf decodes the state in a snapshot's head, and checks that it is of this group.
func StateOf(dir Dir, r *snapshot.Reader) (*grouplog.State, error) {
	head := r.Head()
	// A group that was rebuilt goes on with the snapshots of its life before.
	ours := head.Incarnation == dir.Key.Incarnation || (head.Incarnation.Birth == dir.Key.Incarnation.Birth && head.Incarnation.Less(dir.Key.Incarnation))
	imported := head.Incarnation == id.Incarnation{} // written before the catalog assigned one
	if head.Structure != dir.Key.Structure || !ours && !imported {
		return nil, fmt.Errorf("group %s: snapshot is of %s@%s", dir.Key, head.Structure, head.Incarnation)
	}
	s, err := grouplog.DecodeState(dir.Key, head.State)
	if err != nil {
		return nil, err
	}
	// Who wrote it may have a bug, or lie: a replica that starts here would stand
	// at another place than its log, and stop at the next entry.
	if s.Index != head.Index || s.Term != head.Term || s.Commits != head.Commits {
		return nil, fmt.Errorf("group %s: %w: the state in snapshot %d of index %d, term %d is that of commit %d, index %d, term %d",
			dir.Key, grouplog.ErrMalformedEntry, head.Commits, head.Index, head.Term, s.Commits, s.Index, s.Term)
	}
	return s, nil
}
