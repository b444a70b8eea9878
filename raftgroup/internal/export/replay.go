package export

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
)

// Machine is a state machine with all the calls that depend on the log.
type Machine interface {
	api.StateMachine
	api.CommitApplier
	api.SessionObserver
	api.TimerHandler
	api.EpochObserver
}

// Replay gives a machine the calls that a subscription would, from an export and the entries after it.
type Replay struct {
	cluster id.Cluster
	machine Machine
	cursor  grouplog.Cursor
	ring    *api.Keyring
	dispute grouplog.Dispute
}

// NewReplay reads an export into m. It holds the export's log in memory until the snapshot has arrived.
// A keyring is needed for an encrypted structure, and refused for another.
func NewReplay(from io.Reader, cluster id.Cluster, group id.Group, m Machine, ring *api.Keyring) (*Replay, error) {
	d, err := newDecoder(from, group, id.Node{})
	if err != nil {
		return nil, err
	}
	s := d.fork.Original
	var entries [][]byte
	for range d.head.LastIndex - s.Index {
		if err := ReadRecord(from, &d.buf); err != nil {
			return nil, err
		}
		entries = append(entries, bytes.Clone(d.buf.Bytes()))
	}
	cipher := grouplog.NewCipher(ring, false)
	if s.BaseSet {
		snapshot, _, err := cipher.OpenSnapshot(s, io.LimitReader(from, d.head.SnapshotBytes), d.head.SnapshotBytes)
		if err == nil {
			err = m.Restore(snapshot)
		}
		if err == nil {
			_, err = io.Copy(io.Discard, snapshot) // its end is authenticated too
		}
		if err != nil {
			return nil, err
		}
	}
	r := &Replay{cluster: cluster, machine: m, ring: ring, cursor: grouplog.Cursor{State: s, ConsumerHolds: true, Cipher: cipher}}
	for _, e := range entries {
		if _, err := r.Apply(e); err != nil {
			return nil, err
		}
	}
	if !s.BaseSet {
		return nil, fault.ErrNoBase
	}
	return r, nil
}

// Seal encrypts a change for a relay, which must propose it as the first change of that session.
// See api.SubscriptionConfig.Relay.
func (r *Replay) Seal(session api.SessionID, change []byte, random io.Reader) ([]byte, error) {
	e := r.cursor.State.Encryption
	if e == nil {
		return nil, &api.KeyError{Err: api.ErrNotEncrypted}
	}
	return r.cursor.Cipher.SealRelayed(e.Active().Key, uint64(session), change, filler(random))
}

// Position covers the last entry.
func (r *Replay) Position() api.Position {
	return r.cursor.State.Position(r.cluster, position.CallLast)
}

// FeatureLevel returns that of the group.
func (r *Replay) FeatureLevel() uint32 { return uint32(r.cursor.State.Level) }

// Owner returns the node of a live session, or zero.
func (r *Replay) Owner(session api.SessionID) id.Node {
	if s := r.cursor.State.Sessions.Live[uint64(session)]; s != nil {
		return s.Node
	}
	return id.Node{}
}

// Apply takes the next encoded entry, and returns the results of its changes. It makes the calls in the
// order of subscription/calls.go.
func (r *Replay) Apply(entry []byte) (results []any, _ error) {
	e, err := raftcodec.DecodeEntry(entry)
	if err != nil {
		return nil, malformed(err)
	}
	d, err := r.cursor.Apply(e)
	at, m := r.cursor.State, r.machine
	r.dispute.Follow(at)
	switch _, isKeyError := errors.AsType[*api.KeyError](err); {
	case isKeyError:
		return nil, err
	case err != nil:
		return nil, malformed(err)
	case at.Deleted:
		return nil, api.ErrDeleted
	case !at.BaseSet:
		return nil, nil
	case d.Kind == grouplog.DeliverBase:
		if err := m.Restore(bytes.NewReader(d.Base)); err != nil {
			return nil, err
		}
	}
	commit := func(call uint32, session uint64) api.Commit { return at.Commit(r.cluster, &d, call, session) }
	if deadline := m.NextDeadline(); !deadline.IsZero() && !deadline.After(time.Unix(0, at.Clock)) {
		m.OnTimer(commit(position.CallTimer, 0))
	}
	for i, event := range d.Sessions {
		m.OnSession(commit(position.CallFirstSession+uint32(i), event.Session), event.Change())
	}
	if d.Epoch {
		m.OnEpoch(commit(position.CallFirstSession+uint32(len(d.Sessions)), 0))
	}
	if len(d.Payloads) == 0 {
		return nil, nil
	}
	return m.ApplyCommit(commit(position.CallLast, d.Proposer()), d.Payloads), nil
}

// reclaimBytes is how many dead bytes in the last snapshot and the log are worth a new snapshot.
const reclaimBytes = 1 << 20

// needsSnapshot reports whether a snapshot is due that no subscriber will produce. A copy that began with a
// disputed snapshot must not replace it.
func (r *Replay) needsSnapshot() bool {
	s := r.cursor.State
	if r.dispute.Holds(s) || slices.ContainsFunc(s.Sessions.Sorted(), func(s *grouplog.Session) bool { return !s.IsProxy() }) {
		return false
	}
	size := int64(-1)
	if sizer, ok := r.machine.(api.StateSizer); ok {
		size = sizer.StateSize()
	}
	if size < 0 {
		size = s.Announced.Ref.Size
	}
	return s.SnapshotDue() || s.IsReplayCostly(size) || s.StoredBytes()-size >= max(reclaimBytes, size/2)
}

// WriteDueSnapshot writes a snapshot at Position for raftgroup.Host.StoreSnapshot, if one is due and the structure
// has no subscriber that could produce it. It reports whether that is so.
func (r *Replay) WriteDueSnapshot(to io.Writer, random io.Reader) (bool, error) {
	if !r.needsSnapshot() {
		return false, nil
	}
	return true, r.WriteSnapshot(to, random)
}

// WriteSnapshot is WriteDueSnapshot for a snapshot that need not be due. It fails if digests contradict the snapshot
// that the copy began with.
func (r *Replay) WriteSnapshot(to io.Writer, random io.Reader) error {
	s := r.cursor.State
	if r.dispute.Holds(s) {
		return fmt.Errorf("%w: the last snapshot may be wrong, so only a subscriber can replace it", api.ErrDiverged)
	}
	write, err := r.machine.Capture()
	if err != nil {
		return err
	}
	if s.Encryption == nil {
		return write(to)
	}
	sealed, err := s.Encryption.Active().NewWriter(to, r.ring, s.Index, filler(random))
	if err == nil {
		err = write(sealed)
	}
	if err == nil {
		err = sealed.Close()
	}
	return err
}

func filler(random io.Reader) crypt.Random {
	return func(p []byte) error {
		_, err := io.ReadFull(random, p)
		return err
	}
}
