package raftgroup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/export"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// Imported is a replica that is stored, but unknown to its host. If the process ends, the next host
// finds it as a prepared replica.
type Imported struct {
	Genesis api.Genesis
	Info    api.ExportInfo

	host     *Host
	stored   *export.Builder
	prepared bool
}

// Import stores an export as the only replica of a new structure, within the bandwidth for snapshots.
func (h *Host) Import(ctx context.Context, from io.Reader, s id.Structure) (*Imported, error) {
	b, info, err := export.Import(h.env, h.rt.Files.PacedReader(ctx, from), id.Group{Structure: s}, true)
	if err != nil {
		return nil, err
	}
	return &Imported{Genesis: b.Genesis, Info: info, host: h, stored: b}, nil
}

// Outlast records, before Prepare, the leases of the deleted structure that the replica replaces.
func (i *Imported) Outlast(leases *api.Leases) error {
	if leases == nil {
		return nil
	}
	succession := *i.Genesis.Succession
	succession.Leases = leases
	i.Genesis.Succession = &succession
	i.stored.Genesis = i.Genesis
	return i.stored.Commit()
}

// Prepare hands the replica to the host, with the effect and the errors of Host.Prepare.
func (i *Imported) Prepare() error {
	h := i.host
	if known, err := h.registry.beginPrepare(i.Genesis); known || err != nil {
		return err
	}
	defer h.registry.endCreate(i.Genesis.Token)
	st, err := h.env.Log.State(i.stored.LocalID)
	if err == nil {
		err = h.rt.Open(st)
	}
	i.prepared = err == nil
	return err
}

// Discard removes the replica, unless Prepare has succeeded.
func (i *Imported) Discard() error {
	if i.prepared {
		return nil
	}
	return i.stored.Discard()
}

// Outlook compares the replica's prospects with the group that it is to replace. voters is how many that group has, or
// else how many the exported one had. nodes counts those that may take a voter, and that confirm that they can write.
func (i *Imported) Outlook(ctx context.Context, replaced id.Group) (voters, nodes int) {
	h := i.host
	target := &healthTarget{key: replaced, foreign: true}
	const attempts = 3 // a follower answers with the leader's name
	for n := 0; n < attempts && replaced.Incarnation != (id.Incarnation{}) && target.goal == 0; n++ {
		healthCheck{h}.askLeaders(ctx, []*healthTarget{target}, nil)
	}
	eligible := &healthTarget{voters: replica.PossibleVoters(h.env.LiveNodes(), i.Info.Options)}
	unwritable, _ := healthCheck{h}.askWritable(ctx, []*healthTarget{eligible})
	return cmp.Or(target.voterCount, i.stored.OriginalVoters), len(eligible.voters) - len(unwritable)
}

// votersPatience is how long AwaitVoters goes on once the leader has stopped copying, or does not answer.
// It covers an election.
const votersPatience = 10 * time.Second

// AwaitVoters waits, after the creation is decided, until the group is healthy as Host.AwaitHealthy defines it, and
// returns its number of voters. It gives up soon after the copying has stalled. The error then says what the group lacks.
func (i *Imported) AwaitVoters(ctx context.Context) (int, error) {
	h := i.host
	target := &healthTarget{foreign: true, lacks: "its first replica has not started"}
	copiedAt := h.env.Clock.Now()
	for range h.env.Backoff(ctx, firstHealthPause, lastHealthPause/4) {
		if target.key.Incarnation == (id.Incarnation{}) {
			target.key = i.group()
		}
		target.importing = false
		if target.key.Incarnation != (id.Incarnation{}) {
			healthCheck{h}.checkHealth(ctx, []*healthTarget{target}, true)
		}
		if target.lacks == "" {
			return target.voterCount, nil
		}
		now := h.env.Clock.Now()
		if target.importing {
			copiedAt = now
		}
		if now.Sub(copiedAt) >= votersPatience {
			break
		}
	}
	return target.voterCount, errors.New(target.lacks)
}

// group returns the replica's group. Its incarnation is zero until the replica has started.
func (i *Imported) group() id.Group {
	i.host.mu.Lock()
	g := i.host.registry.byToken[i.Genesis.Token]
	i.host.mu.Unlock()
	if g == nil {
		return id.Group{}
	}
	return g.SharedStatus().Group
}

// Seeder writes started replicas into stores that no host uses. Each is the only member of its group.
type Seeder struct{ env *hostenv.Env }

// NewSeeder needs cfg's Node, Log, Snapshots and Clock.
func NewSeeder(cfg Config) Seeder { return Seeder{hostenv.New(hostenv.Config(cfg))} }

// Import stores an export as a group.
func (s Seeder) Import(from io.Reader, group id.Group) (api.Genesis, api.ExportInfo, error) {
	b, info, err := export.Import(s.env, from, group, false)
	if err != nil {
		return api.Genesis{}, api.ExportInfo{}, err
	}
	return b.Genesis, info, nil
}

// Found stores a group that has committed the given changes.
func (s Seeder) Found(genesis api.Genesis, commits [][]byte) error {
	b, err := export.NewBuilder(s.env, genesis)
	if err != nil {
		return err
	}
	var last uint64
	for _, commit := range commits {
		entries, err := commitEntries(last+1, s.env.Node, commit, s.env.Random)
		if err != nil {
			return err
		}
		for _, data := range entries {
			last++
			if err := b.Append(&raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Term: new(uint64(1)), Index: new(last), Data: data}); err != nil {
				return err
			}
		}
	}
	return b.Commit()
}
