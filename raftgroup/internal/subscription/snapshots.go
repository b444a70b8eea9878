package subscription

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

// snapshots reads and writes snapshots for a consumer or a state machine.
type snapshots struct{ *link }

// loadBytes returns what a consumer can load, and the state behind it.
func (s snapshots) loadBytes(g Source) ([]byte, *grouplog.State, error) {
	at, err := g.OpenSnapshot()
	if err != nil {
		return nil, nil, err
	}
	if at.Reader == nil {
		return s.findBase(g, at.State)
	}
	data, err := s.readSnapshot(at)
	s.closeReader(at.Reader)
	if err != nil {
		return nil, nil, failLoad(g, at, err)
	}
	return data, at.State, nil
}

// errNoBase says that the apply cursor has not come to the base yet.
var errNoBase = errors.New("the base is not applied yet")

// findBase walks the log from its beginning to the base, and returns a copy of
// it with the state behind it.
func (s snapshots) findBase(g Source, start *grouplog.State) ([]byte, *grouplog.State, error) {
	c := &grouplog.Cursor{State: start, Cipher: s.newCipher()}
	for {
		d, ok, err := c.Next(g.Log(false), g.Applied())
		switch {
		case err != nil:
			return nil, nil, err
		case d.Kind == grouplog.DeliverBase:
			return append([]byte{}, d.Base...), c.State, nil
		case d.Kind == grouplog.DeliverPayloads:
			// Only a log without a base record: what it held is lost to this walk.
			return nil, nil, fmt.Errorf("group %s: %w: commits before a base", g.Key(), grouplog.ErrMalformedEntry)
		case c.State.BaseSet:
			return []byte{}, c.State, nil
		case !ok:
			return nil, nil, errNoBase
		}
	}
}

// loadPiece is how much of a snapshot a shutdown waits for: 8 ms of a disk that reads 125 MB/s.
const loadPiece = 1 << 20

// readSnapshot reads a whole snapshot, and has it checked to its end. ErrClosed: the host shuts down.
func (s snapshots) readSnapshot(at *LoadPoint) ([]byte, error) {
	at.Reader.BypassCache()
	r, size, err := s.plaintext(at)
	if err != nil {
		return nil, err
	}
	data := make([]byte, size)
	for piece := range slices.Chunk(data, loadPiece) {
		if isClosed(s.stop) {
			return nil, api.ErrClosed
		}
		if _, err := io.ReadFull(r, piece); err != nil {
			return nil, err
		}
	}
	// The checks of the file's end run where the reader finds it.
	if _, err := r.Read(make([]byte, 1)); err != io.EOF { //nolint:errorlint // io.Reader's contract
		if err == nil {
			err = io.ErrShortBuffer
		}
		return nil, err
	}
	return data, nil
}

func (s snapshots) closeReader(r *snapshot.Reader) {
	if err := r.Close(); err != nil {
		s.env.Logger.Warn("close snapshot", "structure", s.cfg.Structure.String(), "error", err)
	}
}

// storeSnapshot stores what write writes, and has it announced. write is called at most once. A result that may be less
// than the whole state is refused, which is no failure.
func (s snapshots) storeSnapshot(g Source, r *rendezvous, write func(io.Writer) error, paced bool) error {
	err := g.StoreSnapshot(r.state, r.maker, s.encrypting(r.state, s.evidence.judging(r.state.Commits, write)), paced)
	if refused, ok := errors.AsType[refusedResult](err); ok {
		s.refusePartial(r, refused.error)
		return nil
	}
	return err
}

// knownRefusal returns why the snapshot of a state would be refused, if that is known without a call of the program.
// The call would cost a consumer a nil, and its state changes only with commits.
func (s snapshots) knownRefusal(at *grouplog.State) error {
	if commits, cause := s.evidence.lastRefusal(); cause != nil && commits == at.Commits && s.cfg.Machine == nil {
		return cause
	}
	s.noteNewestKind()
	return s.evidence.checkKind()
}

// noteNewestKind learns the structure's kind from the newest snapshot. A writer's empty base has no kind, and a subscriber
// that keeps up loads no snapshot. If the file cannot be read, the last known kind stands.
func (s snapshots) noteNewestKind() {
	g := s.source()
	if g == nil || s.evidence.checksKind {
		return
	}
	if at, err := g.OpenSnapshot(); err == nil && at.Reader != nil {
		_, _, _ = s.plaintext(at)
		s.closeReader(at.Reader)
	}
}

// refusePartial refuses a snapshot that may be less than the whole state. The error channel gets nothing, because
// another subscriber usually has the state. If none has, the status says so.
func (s snapshots) refusePartial(r *rendezvous, cause error) {
	if s.evidence.noteRefusal(cause, r.state.Commits) {
		s.env.Logger.Warn("a subscriber's snapshot was refused; a program without a copy should pass a nil provider to SubscribeToDataStructureWith",
			"structure", s.cfg.Structure.String(), "cause", cause)
	}
	s.refuseMake(r, cause)
}

// failMake reports that the snapshot of a state was not made, so that the leader asks another subscription.
func (s snapshots) failMake(r *rendezvous, err error) {
	s.refuseMake(r, err)
	s.report(fmt.Errorf("structure %s: snapshot of commit %d: %w", s.cfg.Structure, r.state.Commits, err))
}

// refuseMake tells the step of a failure. That of an invitation must not count as the refusal of a pending request.
func (s snapshots) refuseMake(r *rendezvous, err error) {
	if r.invitation != nil {
		r.invitation.Refuse(s.forStatus(err))
	} else {
		s.obstacles.failedMake.Store(r.state.Index)
	}
}
