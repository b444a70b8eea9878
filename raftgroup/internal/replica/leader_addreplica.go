package replica

import (
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/rebalance"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// Join asks the leader for a replica ID.
type Join struct {
	Request *grouppb.JoinRequest
	Node    id.Node
}

// serve gives out a ReplicaID, by a committed intent, and tells the asker
// what to start from.
func (ask Join) serve(g *Replica, reply func(wire.ProtoMessage, error)) {
	if err := g.requireLeader(); err != nil {
		reply(nil, err)
		return
	}
	if grouplog.Level(ask.Request.Level) < g.state.NeededLevel() {
		err := &api.UpgradeError{Structure: g.key.Structure, Nodes: []string{ask.Node.String()}}
		g.host.WarnPeer(g.log, ask.Node, "replica refused", "error", err)
		reply(nil, fmt.Errorf("%w: %w", wire.ErrRefused, err))
		return
	}
	var nonce [16]byte
	copy(nonce[:], ask.Request.Nonce)
	if !g.leader.admitsJoiner(g, ask.Node, nonce) {
		reply(nil, fmt.Errorf("group %s: %w: many nodes are getting a replica", g.key, api.ErrBusy))
		return
	}
	g.leader.admission.noteSite(ask.Node, ask.Request.DataCenter, g.now)
	reuses := g.mayReuse(ask.Request.Parked)
	if !reuses && !g.state.HasIntent(ask.Node, nonce) && g.leader.awaitsSeed(g, ask.Node) {
		reply(nil, fmt.Errorf("group %s: %w: a snapshot for the new replica is being produced", g.key, api.ErrBusy))
		return
	}
	seed := g.oldestSeed(ask.Node)
	if reuses {
		seed = min(seed, ask.Request.Parked.Snapshot)
	}
	intent := &grouppb.ReplicaIntent{Nonce: nonce[:], Node: ask.Node[:], Seed: seed, Level: ask.Request.Level}
	g.records.awaitRecord(g, nonce, func() error { return g.proposeRecord(grouplog.KindReplicaIntent, intent) }, func(o grouplog.Outcome, err error) {
		if err == nil && !o.OK {
			err = fmt.Errorf("group %s: %w: no replica for node %s", g.key, wire.ErrRefused, ask.Node)
		}
		if err == nil {
			err = g.requireLeader()
		}
		if err != nil {
			reply(nil, err)
			return
		}
		resp := &grouppb.JoinResponse{Genesis: wire.EncodeGenesis(g.genesis), Replica: uint64(o.Intent), Members: api.EncodeMembers(g.state.Members)}
		resp.Reusable = g.mayReuse(ask.Request.Parked) // as of the intent, which may follow a rotation
		if g.snaps.Held().Index != 0 {
			resp.Snapshot, resp.Term = grouplog.EncodeRef(g.snaps.Held()), g.rn.term()
			resp.Joiners = api.EncodeMembers(g.state.EarlierJoiners(o.Intent, g.snaps.Held().Index))
		}
		if seed < g.snaps.Held().Index {
			resp.LogStart = seed + 1
		}
		reply(resp, nil)
	})
}

// admission is what a leader remembers while all ReplicaIDs that the log keeps open are given out.
type admission struct {
	fullSince   time.Time
	abandonedAt time.Time // one that nobody asks for any more
	seedAskedAt time.Time // see awaitsSeed
	sites       []joinerSite
}

// maxAdmissionWait is after how long one more joiner is admitted all the same: the others may never be done.
const maxAdmissionWait = 5 * GrantRenewal

// admitsJoiner reports whether a node gets a ReplicaID now. One more than the log keeps open would take the oldest
// of another node, with the log behind its snapshot: in a herd, each would have the others begin anew. Nodes that
// the leader has asked itself do not wait, since a vote may depend on them.
func (d *leaderDuties) admitsJoiner(g *Replica, node id.Node, nonce [16]byte) bool {
	a := &d.admission
	if g.state.HasIntent(node, nonce) {
		return true
	}
	full := len(g.state.Intents)+len(g.records.waiters) >= grouplog.MaxIntents
	if sched.TrackSince(&a.fullSince, full, g.now); !full {
		return true
	}
	// One at a time, and after two renewals that did not come: its node may only have had no leader.
	if r, asked := g.state.StalestIntent(); r != 0 && d.clock(g)-asked >= int64(3*GrantRenewal) && g.now.Sub(a.abandonedAt) >= rebalance.ChangeRetry {
		a.abandonedAt = g.now
		proposeOrRetry(g, grouplog.KindIntentAbandon, &grouppb.IntentAbandon{Replica: uint64(r)})
	}
	if g.now.Sub(a.fullSince) >= maxAdmissionWait {
		a.fullSince = g.now
		return true
	}
	return d.rebalancer.HasAsked(node)
}

// refuseReplica gives up a ReplicaID, by a committed record, and then says so:
// a leader that is deposed and does not know it, or does not know yet what its
// log holds, must not talk a replica into deleting itself.
func (d *leaderDuties) refuseReplica(g *Replica, replica uint64, why string, reply func(wire.ProtoMessage, error)) {
	abandon := func(nonce [16]byte) wire.ProtoMessage {
		return &grouppb.IntentAbandon{Replica: replica, Nonce: nonce[:]}
	}
	g.records.commitRecord(g, grouplog.KindIntentAbandon, abandon, func(_ grouplog.Outcome, err error) {
		switch {
		case err != nil:
			reply(nil, err)
		case grouplog.InConf(g.state.Conf, replica):
			reply(&grouppb.ReadyResponse{}, nil)
		default:
			reply(nil, fmt.Errorf("group %s: %w: replica %d: %s", g.key, wire.ErrRefused, replica, why))
		}
	})
}

// GrantRenewal is how often a group hears of a joiner whose snapshot is on its way:
// its log stays for five minutes after that.
const GrantRenewal = time.Minute
