package replica

import (
	"fmt"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/keyholder"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// checkKeys ends a subscription whose keyring does not fit the structure. It reports whether the subscription
// may have a session.
func (ss *sessions) checkKeys(g *Replica, sub *Session) bool {
	if err := sub.keys.Verify(g.state, max(g.snaps.Held().Index, sub.port.Delivered()), sub.prop.Session != 0); err != nil {
		ss.evictOne(g, sub, err)
		return false
	}
	return sub.keys == nil || g.state.Encryption != nil
}

// proposeBatch encrypts a batch if the subscription has a keyring, and proposes it. It needs mayProposeData.
func (s *Session) proposeBatch(g *Replica, data []byte) error {
	s.markChanges(g, data)
	if s.keys != nil {
		b, err := grouplog.DecodeBatch(data)
		if err == nil {
			data, err = s.keys.Cipher().SealBatch(g.state.Encryption.Active().Key, data, &b, g.host.ReadRandom)
		}
		if err != nil {
			return fmt.Errorf("group %s: encrypt a batch: %w", g.key, err)
		}
	}
	return g.proposeData(data)
}

// proposeBase does the same for the base.
func (s *Session) proposeBase(g *Replica) (err error) {
	base := s.base
	if s.keys != nil {
		if base, err = s.keys.Cipher().SealBase(g.state.Encryption.Active().Key, base, g.host.ReadRandom); err != nil {
			return fmt.Errorf("group %s: encrypt the base: %w", g.key, err)
		}
	}
	return g.proposeRecord(grouplog.KindBase, &grouppb.Base{Session: s.prop.Session, Data: base})
}

func (s *Session) wantsKey(st *grouplog.State) bool { return !s.finished && s.keys.WantsKey(st) }

// proposeKey encrypts a new structure, or rotates its key.
func (s *Session) proposeKey(g *Replica) {
	if !s.wantsKey(g.state) {
		if s.keys != nil {
			s.keys.ResetPoll()
		}
		return
	}
	if g.lead == raft.None {
		return
	}
	mayPoll := s.prop.Session != 0 && !g.catchingUp // its own session shows that the session table is recent
	switch key, step, err := s.keys.Next(g.state, mayPoll, g.now, g.host.TickInterval/2, g.host.ReadRandom); {
	case err != nil:
		s.Report(err)
	case step == keyholder.Propose:
		s.proposeUse(g, key)
	case step == keyholder.Ask:
		s.pollKey(g, key)
	}
}

func (s *Session) proposeUse(g *Replica, key crypt.Key) {
	proposeOrRetry(g, grouplog.KindKey, &grouppb.UseKey{Key: key.Encode(), Kind: s.kind()})
}

// kind returns that of a ready-made structure. Backups must recognize the shards of a store without a key.
func (s *Session) kind() string {
	if m, ok := s.Config().Machine.(ability.Kinded); ok {
		return m.ReadyMadeKind()
	}
	return ""
}

// maxKeyPolls bounds a host's polls in flight: one keyring can rotate thousands of structures at once.
const maxKeyPolls = 64

// pollKey asks the other nodes in a task, which posts keyPolled.
func (s *Session) pollKey(g *Replica, key crypt.Key) {
	h, nodes, live := g.host, otherSubscribers(g.state, g.host.Node), g.host.LiveNodes()
	result := keyPolled{s, key, make(map[id.Node]string, len(nodes))}
	if len(nodes) == 0 {
		result.handle(g)
		return
	}
	if h.KeyPolls.Add(1) > maxKeyPolls {
		h.KeyPolls.Add(-1)
		s.keys.SkipPoll()
		return
	}
	s.keys.BeginPoll(g.now, len(nodes), h.CallTimeout)
	group := g.key
	req := &grouppb.KeyRequest{Structure: group.Structure[:], Birth: group.Incarnation.Birth, Recovery: group.Incarnation.Recovery, Key: key.Encode()}
	h.Spawn(func() {
		defer h.KeyPolls.Add(-1)
		for _, node := range nodes {
			result.obstacles[node] = "is down"
			if isLive(node, live) {
				result.obstacles[node] = askForKey(h.Env, node, req)
			}
		}
		g.Post(result)
	})
}

// askForKey returns the obstacle on a node, or "" if the node has answered that it has the key.
func askForKey(h *hostenv.Env, node id.Node, req *grouppb.KeyRequest) string {
	var resp grouppb.KeyResponse
	if err := h.Ask(h.Ctx, node, wire.MethodKey, req, &resp); err != nil {
		return "does not answer"
	}
	return resp.Obstacle
}

// keyPolled is the result of a poll.
type keyPolled struct {
	session   *Session
	key       crypt.Key
	obstacles map[id.Node]string // of every node that was asked
}

func (r keyPolled) handle(g *Replica) {
	s, self := r.session, g.host.Node
	if !slices.Contains(g.sessions.subs, s) || !g.isRunning() || !s.wantsKey(g.state) {
		return
	}
	r.obstacles[self] = g.sessions.keyObstacle(r.key)
	if s.keys.EndPoll(g.now, r.key, append(otherSubscribers(g.state, self), self), r.obstacles) {
		s.proposeUse(g, r.key)
	}
}

// HasKey asks whether the replica's subscribers have a key.
type HasKey struct{ Key []byte }

func (q HasKey) serve(g *Replica, reply func(*grouppb.KeyResponse, error)) {
	key, err := crypt.DecodeKey(q.Key)
	reply(&grouppb.KeyResponse{Obstacle: g.sessions.keyObstacle(key)}, err)
}

// keyObstacle returns "" if the subscribers here have a key.
func (ss *sessions) keyObstacle(key crypt.Key) string {
	obstacle := "has a session, but has not subscribed again" // after a restart
	for _, s := range ss.subs {
		if s.keys == nil || s.finished || s.Dismissed() {
			continue
		}
		if obstacle = s.keys.Obstacle(key); obstacle != "" {
			break
		}
	}
	return obstacle
}

// AddObstacles adds the subscription's current obstacles to o. It is safe for concurrent use.
func (s *Session) AddObstacles(o *api.SubscriptionObstacles) {
	if s.Subscription.AddObstacles(o); s.keys == nil {
		return
	}
	if err := s.keys.Blocked(); err != nil {
		lazymap.Put(&o.Rotation, s.Config().Structure, err)
	}
}

// nextKeyPoll returns when a blocked rotation needs a step, or zero.
func (ss *sessions) nextKeyPoll() (at time.Time) {
	for _, s := range ss.subs {
		if s.keys != nil && s.keys.Blocked() != nil {
			at = sched.Earlier(at, s.keys.NextPoll())
		}
	}
	return at
}
