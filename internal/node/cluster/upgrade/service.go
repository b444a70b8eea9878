package upgrade

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/cluster/removal"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/raftgroup"
)

// Service is one node's part. It is safe for concurrent use.
type Service struct {
	Level uint32 // of this build, but at most LastGated
	Dir   *datadir.Dir
	Peers *peers.View
	Host  *raftgroup.Host // set after Prepare
	Wall  func() time.Time
	Log   *slog.Logger

	census   atomic.Pointer[census]
	changing iolock.Mutex // held while the record is changed, stored and published
}

// Prepare stores the record with which the node starts, and returns what gossip is to publish. It must precede
// the first write of Identity.Required, which tells the directories of earlier releases apart.
func (s *Service) Prepare() (string, error) {
	self := s.Dir.Identity()
	r := initial(self, s.Level)
	s.census.Store(&census{alone: true})
	if r.Waiting {
		s.Log.Info("the upgrade stays open until it is finalized: see copycat upgrade", "level", s.Level, "final_level", r.Final)
	}
	if r == self.Upgrade {
		return publish(r, watching), nil
	}
	return publish(r, watching), s.Dir.Change(func(i *datadir.Identity) { i.Upgrade = r })
}

// Found makes a new cluster final at this build's level. The caller is changing the identity.
func (s *Service) Found(i *datadir.Identity) {
	i.Upgrade = datadir.Upgrade{Level: s.Level, Final: s.Level, Cause: uint8(Founded)}
}

// Announce publishes the stored record of a node that is about to found its cluster.
func (s *Service) Announce() {
	s.Peers.Gossip().SetUpgrade(publish(s.Dir.Identity().Upgrade, watching))
}

// FinalLevel returns the level up to which structures may be raised automatically. Writes call it, so it must be cheap.
func (s *Service) FinalLevel() uint32 {
	r := s.Dir.Identity().Upgrade
	if r.Final <= Ungated { // a node that has just joined has not stored the cluster's yet
		r = merge(r, s.Peers.Gossip().Nodes())
	}
	return r.Final
}

// Step adopts the other nodes' news and runs the clock.
func (s *Service) Step() {
	if _, err := s.change(func(r datadir.Upgrade) datadir.Upgrade { return r }); err != nil {
		s.Log.Debug("the state of the upgrade was not stored", "error", err) // the next step tries again, and a condition reports the disk
	}
}

// change is Step with a change by the operator. The record is durable before it is published.
func (s *Service) change(edit func(datadir.Upgrade) datadir.Upgrade) (datadir.Upgrade, error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	g, before := s.Peers.Gossip(), s.Dir.Identity().Upgrade
	r, st := edit(merge(before, g.Nodes())), watching
	if r.Final < s.Level {
		c := s.survey()
		s.census.Store(&c)
		r, st = advance(r, c, s.Wall())
	}
	if r.Final >= s.Level {
		r.Waiting, st = false, watching
	}
	if r != before {
		if err := s.Dir.Change(func(i *datadir.Identity) { i.Upgrade = r }); err != nil {
			return before, err
		}
		s.logChange(before, r)
	}
	if self, _ := g.Node(s.Peers.Self); self.Upgrade != publish(r, st) {
		g.SetUpgrade(publish(r, st))
	}
	return r, nil
}

// survey takes the census.
func (s *Service) survey() census {
	voters := make(map[id.Node]bool)
	for g := range s.Host.Statuses() {
		for _, voter := range g.Voters {
			voters[voter] = true
		}
	}
	for voter := range voters {
		if seen, _ := s.Peers.Known(voter); s.isExcused(seen) || removal.IsRemoved(s.Dir, voter) {
			delete(voters, voter)
		}
	}
	c := takeCensus(s.Level, slices.DeleteFunc(s.Peers.Counted(), s.isExcused), voters)
	own, here := s.Host.Group(catalog.ID)
	c.alone = len(c.peers) == 0 && (!here || len(own.Status().Voters) == 0)
	return c
}

func (s *Service) isExcused(o gossip.Node) bool { return o.ID == s.Peers.Self || o.Left && !o.Alive }

func (s *Service) logChange(before, r datadir.Upgrade) {
	switch {
	case r.Final > before.Final && Cause(r.Cause) != Founded:
		s.Log.Info("the upgrade is final: the cluster cannot go back to a release below this feature level", "final_level", r.Final, "cause", Cause(r.Cause).String())
	case isHeld(r) != isHeld(before):
		s.Log.Info("an operator has changed the hold on the upgrade", "held", isHeld(r))
	case r.Final >= s.Level:
	case r.Waiting && !before.Waiting:
		s.Log.Info("an older node is in the cluster, so the upgrade's week will begin again")
	case r.Since != before.Since && !r.Waiting && !isHeld(r):
		s.Log.Info("all known nodes are upgraded, and the upgrade will become final by itself", "at", weekEnd(r))
	}
}

// State does not block. Its lists are those of the last Step.
func (s *Service) State() clusterstatus.UpgradeFacts {
	r, c := merge(s.Dir.Identity().Upgrade, s.Peers.Gossip().Nodes()), s.census.Load()
	st := clusterstatus.UpgradeFacts{Level: s.Level, Final: r.Final, Cause: Cause(r.Cause).String(), Held: isHeld(r)}
	if r.Final >= s.Level {
		return st
	}
	st.Older, st.Unknown, st.Doubters = c.older, c.unknown, c.doubters()
	if c.isClear() && len(st.Doubters) == 0 && !st.Held && !r.Waiting {
		st.Due = weekEnd(r)
		if !s.Wall().Before(st.Due) {
			st.Dissenters = c.dissenters(r)
		}
	}
	return st
}
