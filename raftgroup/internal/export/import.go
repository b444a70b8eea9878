package export

import (
	"errors"
	"io"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// Builder writes the sole replica of a new group into a node's stores. Until Commit the replica is
// stored as prepared, under a token that the catalog never accepts, so it is removed after a crash.
type Builder struct {
	Genesis api.Genesis
	LocalID uint64
	// OriginalVoters is how many voters an imported group had when it was exported.
	OriginalVoters int

	env          *hostenv.Env
	record       grouppb.Replica
	pending      wal.Update
	pendingBytes int
	last         wal.Mark
	stored       bool // the log store knows the replica
}

// NewBuilder reserves a number in the log store.
func NewBuilder(env *hostenv.Env, genesis api.Genesis) (*Builder, error) {
	local, err := env.Log.NewGroup()
	if errors.Is(err, wal.ErrNoNumbers) { // the next flush reserves more
		if err = env.Tasks.Await(env.Ctx, env.ProbeLog().Answered); err == nil {
			local, err = env.Log.NewGroup()
		}
	}
	if errors.Is(err, wal.ErrNoNumbers) { // that flush found no space
		err = errors.Join(wal.ErrDiskFull, err)
	}
	if err != nil {
		return nil, err
	}
	record := grouppb.Replica{Version: wire.FirstVersion, Replica: 1, Phase: grouppb.Replica_PREPARED, Created: env.Wall().UnixNano()}
	return &Builder{Genesis: genesis, LocalID: local, env: env, record: record}, nil
}

// Append adds a committed entry. It takes e over, and copies its data.
func (b *Builder) Append(e *raftpb.Entry) error {
	e.Data = slices.Clone(e.Data)
	b.pending.Entries, b.last = append(b.pending.Entries, e), wal.Mark{Index: e.GetIndex(), Term: e.GetTerm()}
	if b.pendingBytes += len(e.GetData()); b.pendingBytes < batchBytes {
		return nil
	}
	return b.flush()
}

func (b *Builder) flush() error {
	u := b.pending
	b.pending, b.pendingBytes = wal.Update{}, 0
	u.Group, u.HardState = b.LocalID, &raftpb.HardState{Term: new(b.last.Term), Vote: new(uint64(0)), Commit: new(b.last.Index)}
	u.Meta = wire.EncodeReplica(b.record, b.Genesis)
	err := b.env.Write(u)
	b.stored = b.stored || err == nil
	return err
}

// Commit makes the replica durable. It stays prepared if its group has no incarnation yet.
func (b *Builder) Commit() error {
	if b.Genesis.Group.Incarnation.Birth != 0 {
		b.record.Phase = grouppb.Replica_STARTED
	}
	return b.flush()
}

// Discard removes what was written.
func (b *Builder) Discard() error {
	if b.stored {
		if err := b.env.Write(wal.Update{Group: b.LocalID, Remove: true}); err != nil {
			return err
		}
	}
	return b.env.Snapshots.RemoveGroup(b.LocalID)
}

// Import builds and commits a replica of group from a stream. After an error nothing is left.
// online says that the node runs, and may have peers that can take voters.
func Import(env *hostenv.Env, from io.Reader, group id.Group, online bool) (*Builder, api.ExportInfo, error) {
	d, err := newDecoder(from, group, env.Node)
	if err != nil {
		return nil, api.ExportInfo{}, err
	}
	base, err := d.fork.Base()
	if err != nil {
		return nil, api.ExportInfo{}, err
	}
	genesis := api.Genesis{Group: group, Members: base.Members, Options: base.Options, Succession: &api.Succession{Shared: d.head.LastIndex, Imported: online}}
	if err := env.ReadRandom(genesis.Token[:]); err != nil {
		return nil, api.ExportInfo{}, err
	}
	b, err := NewBuilder(env, genesis)
	if err != nil {
		return nil, api.ExportInfo{}, err
	}
	if err := b.load(d, base); err != nil {
		return nil, api.ExportInfo{}, errors.Join(err, b.Discard())
	}
	b.OriginalVoters = len(d.fork.Original.Conf.GetVoters())
	return b, d.info(), nil
}

func (b *Builder) load(d *decoder, base *grouplog.State) error {
	if base.Index != 0 {
		b.last = wal.Mark{Index: base.Index, Term: base.Term}
		b.pending.Compact = new(b.last)
	}
	if err := d.readLog(b.Append); err != nil {
		return err
	}
	ref, err := b.storeSnapshot(d, base)
	if err != nil {
		return err
	}
	for _, e := range d.fork.Finish(ref) {
		if err := b.Append(e); err != nil {
			return err
		}
	}
	if ref.Index != 0 {
		b.record.Snapshot = grouplog.EncodeRef(ref)
	}
	return b.Commit()
}

// storeSnapshot returns the zero Ref if the stream has no snapshot.
func (b *Builder) storeSnapshot(d *decoder, base *grouplog.State) (snapshot.Ref, error) {
	if base.Index == 0 {
		return snapshot.Ref{}, d.readSnapshot(io.Discard)
	}
	w, err := b.env.Snapshots.Create(b.LocalID, snapshot.Head{
		Structure: base.Group.Structure, Incarnation: base.Group.Incarnation,
		Index: base.Index, Term: base.Term, Commits: base.Commits, Clock: base.Clock, State: base.Encode(),
	})
	if err != nil {
		return snapshot.Ref{}, err
	}
	defer w.Abort()
	if err := d.readSnapshot(w); err != nil {
		return snapshot.Ref{}, err
	}
	return w.Commit()
}
