package replica

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// This file has what a replica does for the copycat command, which keeps its copy of the state in another process.

// outlivesNode is grouplog.Session.OutlivesNode for the sessions of this subscription.
func (s *Session) outlivesNode() bool { return s.IsProxy() && s.Config().SessionTTL > 0 }

// hasEarlierOwners reports whether a command may still rely on a session of this node's previous process. Opening a
// session would end that one at once, and pass its lock on. So the node opens none until the leader has expired it.
//
// The replica knows of every such session once it has replayed its log: the session had opened before the
// command claimed anything, and the append of that claim stored the commit index.
func hasEarlierOwners(g *Replica) bool {
	current := g.host.CurrentIncarnation()
	return g.state.Sessions.HasOlder(g.host.Node, current) &&
		slices.ContainsFunc(g.state.Sessions.OfNode(g.host.Node), func(s *grouplog.Session) bool { return s.Incarnation < current && s.OutlivesNode() })
}

// StoreSnapshot stores and announces a snapshot whose content was produced elsewhere, from the log up to an index.
func (g *Replica) StoreSnapshot(ctx context.Context, index uint64, content io.Reader) error {
	from := g.Source()
	if err := g.host.poll(ctx, g.host.TickInterval/4, func() bool { return from.Committed() >= index }); err != nil {
		return err
	}
	at, err := from.OpenSnapshot()
	if err != nil {
		return err
	}
	if at.Reader != nil {
		_ = at.Reader.Close() // only its head was read
	}
	if at.State.Index >= index {
		return fmt.Errorf("group %s: %w: a newer snapshot exists", g.key, api.ErrBusy)
	}
	for at.State.Index < index {
		entries, err := from.Log(true).ReadEntries(at.State.Index+1, index+1, maxCommittedBytes)
		for i := 0; i < len(entries) && err == nil; i++ {
			_, err = at.State.Apply(entries[i])
		}
		if err != nil {
			return err
		}
	}
	return from.StoreSnapshot(at.State, 0, func(to io.Writer) error {
		_, err := io.Copy(to, content)
		return err
	}, true)
}

// ProbeDisk returns once a write of this replica has become durable. An idle node has no other way to notice
// that its disk hangs.
func (g *Replica) ProbeDisk(ctx context.Context) error {
	err := g.host.Tasks.Await(ctx, g.host.ProbeLog().Answered) // so that writes do not pile up behind one that hangs
	if err == nil {
		_, err = Ask(ctx, g, probeWrite{})
	}
	if err == nil {
		err = g.host.Tasks.Await(ctx, g.host.ProbeLog().Answered)
	}
	return err
}

// probeWrite submits the hard state again.
type probeWrite struct{}

func (probeWrite) serve(g *Replica, reply func(struct{}, error)) {
	if g.isRunning() && g.health.MayWrite() {
		g.disk.hardDirty = true
		g.disk.recordCommit(g)
	}
	reply(struct{}{}, nil)
}
