package whole

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// audit reads every structure on a node, and compares it with a site's history. The history then becomes exactly what
// was read, so that a violation is reported once, and a promoted standby's bounds become exact.
func (s *sitesRun) audit(when string, site *sitesSite, node int) {
	p := s.c.Process(node)
	s.dropAwaits(func(a sitesAwait) bool { return a.p == p })
	var listed []copycat.DataStructure
	if !s.must("the catalog answers "+when, node, func(ctx context.Context) (err error) {
		listed, err = p.Node.DataStructures(ctx)
		return err
	}) {
		s.stuck = true
		return
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.a.history.names(), s.b.history.names())))) {
		var found liveKeys
		exists := slices.ContainsFunc(listed, func(d copycat.DataStructure) bool { return d.ID == *copycat.NamedID(name) })
		if exists && !s.must("every structure opens "+when, node, func(ctx context.Context) (err error) { // Opening would create it.
			if found, err = s.keys(ctx, p.Node, name); errors.Is(err, copycat.ErrDeleted) {
				found = nil
				return nil
			}
			return err
		}) {
			s.stuck = true
			return
		}
		content := site.history.content(name)
		if lost := content.must.without(found); len(lost) > 0 {
			s.violated("no write of the surviving history is lost "+when, "on node %d, %q lacks %q", node, name, lost)
		}
		if back := found.without(content.may, s.uncertain); len(back) > 0 {
			s.violated("no abandoned write appears "+when, "on node %d, %q has %q", node, name, back)
		}
		site.history.set(name, found, found)
	}
}

// sitesAbandoned are acknowledged writes to one structure that the surviving history never had.
type sitesAbandoned struct {
	site  *sitesSite
	name  string
	birth uint64
	keys  []string
}

// abandon notes the writes that a site loses by meeting the other.
func (s *sitesRun) abandon(loser *sitesSite) {
	if !loser.leads {
		return
	}
	for _, name := range loser.history.names() {
		if keys := loser.history.content(name).must.without(loser.other.history.had, s.uncertain); len(keys) > 0 {
			s.abandoned = append(s.abandoned, sitesAbandoned{site: loser, name: name, birth: s.births[keys[0]], keys: keys})
		}
	}
}

// isKeptIn reports whether a superseded replica is one of the structure that acknowledged the writes.
func (a sitesAbandoned) isKeptIn(replica copycat.SupersededStatus) bool {
	if a.name != liveStore {
		return replica.ID == *copycat.NamedID(a.name) && replica.Incarnation.Birth == a.birth
	}
	for shard := range uint32(liveMaxShards) {
		if replica.ID == *copycat.NamedID(shardset.ShardName(liveStore, shard)) {
			return true
		}
	}
	return false
}

// checkMeeting checks sites that have met, and leaves the standby caught up.
func (s *sitesRun) checkMeeting(winner *sitesSite) {
	standby := winner.other
	s.repeatAwaits(winner)
	if s.outsider >= 0 && !s.runs(s.outsider) {
		s.c.Wipe(s.outsider)
		s.start(s.outsider)
	}
	s.outsiderSide = winner
	for _, site := range []*sitesSite{standby, winner} {
		if !s.stuck {
			s.audit("after the sites have met", winner, virtual.Pick(s.r, site.voters...))
		}
	}
	if s.stuck {
		return
	}
	s.checkCatalog(winner.voters[0])
	s.checkAbandoned()
	if s.grewApart {
		s.write(winner, winner.voters[0], liveStore) // AwaitStandby fails for an incarnation that was opened before a promotion.
		s.confirm(winner, winner.voters[0], liveStore)
		s.grewApart = false
	}
	s.catchUp(standby)
	s.checkVoters(standby)
}

// repeatAwaits repeats the calls of AwaitStandby that have failed. One may succeed only if its write has survived.
func (s *sitesRun) repeatAwaits(winner *sitesSite) {
	for _, a := range s.awaits {
		if a.p.Up() && s.once(10*time.Second, a.call) == nil && !winner.history.had[a.key] {
			s.violated("AwaitStandby confirms no lost write", "the repeated call on node %d has confirmed %s in %q", a.p.Index, a.key, a.name)
		}
	}
	s.dropAwaits(func(sitesAwait) bool { return true })
}

// checkCatalog waits until the catalog names every replica that runs.
func (s *sitesRun) checkCatalog(node int) {
	s.mustWithin(liveHealing, "the catalog names every running replica", node, func(ctx context.Context) error {
		listed, err := s.c.Node(node).DataStructures(ctx)
		if err != nil {
			return err
		}
		for _, p := range s.c.Running() {
			for _, replica := range p.Node.Status().Structures {
				names := func(d copycat.DataStructure) bool { return d.ID == replica.ID && d.Incarnation == replica.Incarnation }
				inUse := !replica.Catalog && !replica.Deleted && replica.Role != "prepared"
				if inUse && !slices.ContainsFunc(listed, names) {
					return fmt.Errorf("node %d runs incarnation %v of %s (%q) as %s", p.Index, replica.Incarnation, replica.ID, replica.Name, replica.Role)
				}
			}
		}
		return nil
	})
}

// checkAbandoned checks that the losing site keeps a superseded replica of each structure in which it has lost writes.
func (s *sitesRun) checkAbandoned() {
	s.abandoned = slices.DeleteFunc(s.abandoned, func(a sitesAbandoned) bool {
		keeps := func(node int) bool { return slices.ContainsFunc(s.c.Node(node).Status().Superseded, a.isKeptIn) }
		if slices.ContainsFunc(a.site.nodes, keeps) {
			return false
		}
		s.violated("lost writes are in a superseded replica", "site %s has none of %q, which had %q", a.site.name, a.name, a.keys)
		return true
	})
}

// checkVoters checks, after wait has passed in a site, that no NonVoting node votes in a structure there.
func (s *sitesRun) checkVoters(site *sitesSite) {
	clients := map[string]int{}
	for _, p := range s.c.Running() {
		if !s.votes(p.Index) {
			clients[p.Node.Status().NodeID] = p.Index
		}
	}
	for _, node := range site.voters {
		for _, replica := range s.c.Node(node).Status().Structures {
			for nodeID := range clients {
				if slices.Contains(replica.Voters, nodeID) {
					s.violated("no structure depends on a NonVoting node after wait", "node %d votes in %s (%q)", clients[nodeID], replica.ID, replica.Name)
				}
			}
		}
	}
}
