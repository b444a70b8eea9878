package sites

import (
	"slices"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/placement"
)

// recordFormerSites keeps Identity.FormerSites current. Once a lost site has returned beside a new standby, nothing
// else tells the cluster from one that is meant to have three sites.
func (s *Service) recordFormerSites(p Pair) {
	stored := s.Dir.Identity().FormerSites
	var former []string
	switch {
	case s.learn(statement{}).Index == 0: // the primary is not known yet
		return
	case s.Peers.Preference().Primary == "":
	case p.Obstacle == tooManySites:
		return
	case p.Nodes != nil:
		nodes := s.Peers.Expected()
		// A site that has returned and was stopped again has a later time of loss, so it is kept while it has nodes.
		remaining := slices.DeleteFunc(withVoters(stored, nodes), func(site string) bool { return site == p.Primary || site == p.Standby })
		former = slices.Concat(remaining, s.Peers.Roster.DisplacedBy(p.Standby, nodes), s.Peers.Roster.DisplacedBy(p.Primary, nodes))
		slices.Sort(former)
		former = slices.Compact(former)
	}
	if !slices.Equal(former, stored) {
		_ = s.Dir.Change(func(i *datadir.Identity) { i.FormerSites = former }) // the next call tries again, and a condition reports the disk
	}
}

// withVoters returns those of the sites in which one of the nodes votes.
func withVoters(sites []string, nodes []gossip.Node) []string {
	return slices.DeleteFunc(slices.Clone(sites), func(site string) bool {
		votes := func(o gossip.Node) bool {
			return !o.NonVoting && !o.Left && placement.SameDataCenter(o.DataCenter, site)
		}
		return !slices.ContainsFunc(nodes, votes)
	})
}
