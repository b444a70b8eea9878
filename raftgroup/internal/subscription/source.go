package subscription

import (
	"context"
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/largebuf"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/snapshot"
)

// Source is the replica that a subscription reads from and proposes through. Its methods are safe for
// concurrent use. Two values are equal if they stand for the same replica.
type Source interface {
	// Status returns the last published status, which the caller must not change.
	Status() *api.GroupStatus
	Key() id.Group
	// QuorumFull reports whether the voters that have disk space are no majority.
	QuorumFull() bool

	// Applied is the index up to which the log is committed and may be delivered.
	Applied() uint64
	// Committed is Applied, and includes the entries that a read delay still hides.
	Committed() uint64
	FirstIndex() (uint64, error)
	// Log reads the log. With once, the entries are not cached for other readers.
	Log(once bool) grouplog.EntryReader
	// BorrowEntries is wal.Log.BorrowEntries. If it returns no entries, the caller reads Log.
	BorrowEntries(lo, hi, maxBytes uint64, borrowed *largebuf.Set) []*raftpb.Entry
	// Share lets a cursor's state share memory with those of the replica's other cursors.
	Share(*grouplog.State)
	// FetchRange gets the committed entries [first, end) from other replicas. The one before is of term.
	FetchRange(first, end, term uint64) ([]*raftpb.Entry, error)
	// ReadIndex returns an index that covers everything committed before the call.
	ReadIndex(ctx context.Context) (ReadPoint, error)
	// RaiseLevel proposes a feature level without waiting for the commit, or returns the nodes that prevent it.
	RaiseLevel(ctx context.Context, s *Subscription, want grouplog.Level) *api.UpgradeError
	// CloseSession has a session closed, and reports whether the replica has applied its end or never knew it.
	CloseSession(ctx context.Context, session uint64) (ended bool, err error)

	// SnapshotIndex is the index of the newest snapshot, or 0.
	SnapshotIndex() uint64
	// OpenSnapshot opens the newest snapshot. The caller closes its reader.
	OpenSnapshot() (*LoadPoint, error)
	// StoreSnapshot calls write on the caller's goroutine, and has the result announced to the group.
	StoreSnapshot(at *grouplog.State, maker uint64, write func(io.Writer) error, paced bool) error
	// Refetch replaces a snapshot file that could not be read.
	Refetch(ref snapshot.Ref, cause error)

	// Wake schedules a step, which takes the subscription's inbox. On a crowded node it waits for the group's turn.
	Wake()
	// WakeNow is Wake without that wait: the very next step takes the inbox.
	WakeNow()
	// NoteError shows an error in the replica's status.
	NoteError(err error)
	// OfferBase proposes the initial state until one is committed. False: the replica was removed.
	OfferBase(s *Subscription, data []byte) bool
	// Detach takes a subscription off the replica. The channel is closed when no step uses its Port any more.
	Detach(s *Subscription) <-chan struct{}
	// AwaitLastRound waits until a digest covers the changes of a subscription, none can, or ctx ends.
	AwaitLastRound(ctx context.Context, s *Subscription)
	// AwaitClosed waits until the log has the end of a session, the replica cannot commit it, or ctx ends.
	AwaitClosed(ctx context.Context, session uint64)
}

// Owner is the host's record of one subscription.
type Owner interface {
	// Unqueue stops looking for a replica for the subscription, which is ending.
	Unqueue()
	// Remove is called when it has ended.
	Remove()
	// NoteBroken records that its state machine has failed.
	NoteBroken(err error)
	// NoteDatabase records that a Durable has failed, or with nil that one has caught up.
	NoteDatabase(err error)
	// NoteSlowConsumer counts an ErrSlowConsumer warning.
	NoteSlowConsumer()
	// ExplainLeaderless adds to err which voters are missing, if the status shows no leader.
	ExplainLeaderless(st *api.GroupStatus, err error) error
	// ExplainConflict adds to err that the replica contradicts another one, if it does.
	ExplainConflict(err error) error
}

// ReadPoint is the leader's answer to a ReadIndex request.
type ReadPoint struct {
	Index uint64
	Time  int64 // the log time then; 0 at the base feature level
	// Hinted says that Index may never be committed. Only a leader's answer to another replica has it.
	Hinted bool
}

// LoadPoint is a place from which delivery can go on.
type LoadPoint struct {
	State  *grouplog.State
	Reader *snapshot.Reader // nil: the place before the first entry
	Ref    snapshot.Ref
}
