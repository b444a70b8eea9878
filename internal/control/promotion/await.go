package promotion

import (
	"context"
	"encoding/json"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
)

const (
	awaitPause = 500 * time.Millisecond
	// awaitCallTime bounds one call, which may open a connection and wait for the catalog's quorum.
	awaitCallTime = probeTime + quorumTime
	quorumTime    = time.Second
)

// incarnations is what a node tells one that has restarted.
type incarnations struct {
	Held       []id.Group // its replicas that may supersede others
	Known      []id.Group // those that gossip or its catalog tells of
	Quorum     bool       // it has started, and its catalog has a quorum
	TakingOver bool       // more groups are about to be rebuilt

	answered bool
}

// Hold makes Waiting true until AwaitOtherSite returns.
func (s *Service) Hold() { s.waiting.Store(true) }

// Waiting reports whether the node's replicas must take no messages and answer no other node.
func (s *Service) Waiting() bool { return s.waiting.Load() }

// AwaitOtherSite implements copycat.Config.AwaitOtherSite. It returns at once without Hold.
func (s *Service) AwaitOtherSite(ctx context.Context, limit time.Duration) {
	if !s.Waiting() {
		return
	}
	s.Log.Info("waiting to learn whether another data center has taken over", "within", limit)
	waiting, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for s.Waiting() && !s.compare(waiting) && sleep(waiting, awaitPause) {
	}
	if ctx.Err() != nil {
		return // the node shuts down, and must not vote meanwhile
	}
	if waiting.Err() != nil {
		s.Log.Warn("starting without an answer from another data center: if that was promoted, changes made here will be lost", "waited", limit)
	}
	s.waiting.Store(false)
}

// compare sets aside the replicas that other nodes have rebuilt, and reports whether the rest may be used.
func (s *Service) compare(ctx context.Context) bool {
	own := map[id.Structure]id.Group{}
	for g := range s.Host.Statuses() {
		own[g.Group.Structure] = g.Group
	}
	outdates := func(later id.Group) bool {
		old := own[later.Structure].Incarnation
		return old.Birth != 0 && old.Less(later.Incarnation)
	}
	live := s.Peers.Live()
	informed, known := false, s.rumored()
	var superseded []supersedeOrder
	for i, a := range rpc.AskAll(ctx, awaitCallTime, live, s.askIncarnations) {
		if a.TakingOver {
			return false
		}
		informed = informed || a.Quorum || a.answered && !live[i].NonVoting && s.Peers.Far(live[i].ID)
		known = append(known, a.Known...)
		for _, g := range a.Held {
			if outdates(g) {
				superseded = append(superseded, supersedeOrder{Group: own[g.Structure], By: g.Incarnation})
				delete(own, g.Structure)
			}
		}
	}
	err := each(ctx, superseded, func(ctx context.Context, o supersedeOrder) error { return s.Host.Supersede(ctx, o.Group, o.By) })
	// Hearsay sets no replica aside, since that incarnation may be lost. But the node goes on waiting for its holder.
	for _, g := range known {
		informed = informed && !outdates(g)
	}
	return informed && err == nil
}

func (s *Service) askIncarnations(ctx context.Context, peer gossip.Node) (a incarnations) {
	data, err := s.Transport.Call(ctx, peer.ID, rpc.MethodIncarnations, nil)
	_ = json.Unmarshal(data, &a) // an older release answers with something else, and has promoted nothing
	a.answered = err == nil
	return a
}

// rumored lists the rebuilt groups that gossip tells of.
func (s *Service) rumored() (groups []id.Group) {
	for structure, incarnation := range s.Peers.Rebuilt() {
		groups = append(groups, id.Group{Structure: structure, Incarnation: incarnation})
	}
	return groups
}

// ServeIncarnations answers a call of rpc.MethodIncarnations.
func (s *Service) ServeIncarnations(ctx context.Context) ([]byte, error) {
	a := incarnations{TakingOver: s.takingOver.Load(), Known: s.rumored()}
	promoted := s.Peers.Rebuilt()[catalog.ID].Recovery > 0 // then a structure may also have been created again
	for g := range s.Host.Statuses() {
		if (promoted || g.Group.Incarnation.Recovery > 0) && !g.Failed {
			a.Held = append(a.Held, g.Group)
		}
	}
	st, here := s.Host.GroupStatus(catalog.ID)
	if here && st.Leader != 0 && !s.Waiting() {
		ctx, cancel := context.WithTimeout(ctx, quorumTime)
		defer cancel()
		_, err := s.Host.Tail(ctx, st.Group, 0, 0)
		a.Quorum = err == nil
	}
	if st.Group.Incarnation.Recovery > 0 { // gossip forgets the replicas of nodes that are down
		records := catalog.NewMachine()
		if data, err := s.Catalog.LocalSnapshot(); err == nil && records.Restore(data) == nil {
			for _, record := range records.Living() {
				a.Known = append(a.Known, record.Group())
			}
		}
	}
	return json.Marshal(a)
}
