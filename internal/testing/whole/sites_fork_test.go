package whole

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// sitesOnePrimary is the invariant that this file's faults test. The model lets both sites serve only in these cases:
//
//   - A site has kept running behind a cut link while the other was promoted.
//   - An operator has called ResumeSite, or a configured AwaitOtherSite has run out.
//   - An operator has promoted both sites since they last met.
const sitesOnePrimary = "two sites never both acknowledge writes"

// move gives the machines of a site that is down new addresses.
func (s *sitesRun) move(site *sitesSite) {
	for _, node := range site.nodes {
		s.c.Move(node)
	}
	for _, node := range site.nodes {
		for other := range s.c.Len() {
			if s.dataCenter(other) != site.name {
				s.c.SetLatency(node, other, s.Latency)
			}
		}
	}
}

// failNames keeps a site from resolving any name but its own. Its name server fails at once, or hangs.
func (s *sitesRun) failNames(site *sitesSite) (repair func()) {
	return s.c.FailLookups("other sites in site "+site.name, virtual.Pick(s.r, 0, 10*time.Second), func(from, to int) bool {
		return s.dataCenter(from) == site.name && s.dataCenter(to) != site.name
	})
}

// moveUnseen restarts the primary site at addresses that the standby cannot look up. The standby finds nobody at the
// addresses that it remembers, and its operator tries to promote it.
func (s *sitesRun) moveUnseen(primary *sitesSite) {
	repair := s.failNames(primary.other)
	s.lose(primary)
	s.move(primary)
	if s.startSite(primary); s.stuck {
		return
	}
	s.pause(0, virtual.Pick(s.r, time.Second, 40*time.Second))
	s.checkRefusal(primary.other)
	if repair(); !s.stuck {
		s.meet(primary)
	}
}

// checkRefusal tries to promote a site that cannot resolve the other one's names, and waives nothing.
func (s *sitesRun) checkRefusal(site *sitesSite) {
	node := virtual.Pick(s.r, site.voters...)
	err := s.once(livePatience, func(ctx context.Context) error {
		_, err := copycat.Promote(ctx, s.c.Node(node), copycat.PromoteOptions{})
		return err
	})
	s.c.Note("a promotion without names on node %d: %.200v", node, err)
	if !errors.Is(err, copycat.ErrPromotionRefused) {
		s.violated(sitesOnePrimary, "site %s cannot look for the other one, and Promote returns %v", site.name, err)
		s.stuck = true
	}
}

// bootBeforeLink brings a site back whose routers are still down.
func (s *sitesRun) bootBeforeLink(site *sitesSite) {
	if s.heal == nil {
		s.cutLink()
	}
	s.bringBack(site)
}

// bootBeforeNames starts a site while no name resolves across the link. Remembered addresses may still lead
// across it, so a write may succeed, but only in the history of the site that was promoted last. That may be either site.
func (s *sitesRun) bootBeforeNames(site *sitesSite) {
	defer s.failNames(site)()
	defer s.failNames(site.other)()
	if s.startSite(site); s.stuck {
		return
	}
	winner := s.winner()
	for name, keys := range s.tryWrites(site) {
		s.must(sitesOnePrimary, winner.voters[0], func(ctx context.Context) error {
			found, err := s.keys(ctx, s.c.Node(winner.voters[0]), name)
			if lost := keys.without(found); err == nil && len(lost) > 0 {
				s.violated(sitesOnePrimary, "site %s has acknowledged %q in %q, which the promoted site lacks", site.name, lost, name)
			}
			return err
		})
		for key := range keys {
			winner.history.add(name, key)
		}
	}
}

// checkWait checks that a site that has restarted without the other one acknowledges no write.
func (s *sitesRun) checkWait(site *sitesSite) {
	s.c.Note("site %s must wait", site.name)
	acknowledged := s.tryWrites(site)
	if s.stuck = len(acknowledged) > 0; s.stuck {
		invariant := "a restarted site waits for the other one"
		if site != s.winner() {
			invariant = sitesOnePrimary
		}
		s.violated(invariant, "site %s has acknowledged %v", site.name, acknowledged)
	}
}

// tryWrites has each node of a site write to the maps, for longer than an election takes. It returns the acknowledged
// keys by map.
func (s *sitesRun) tryWrites(site *sitesSite) map[string]liveKeys {
	acknowledged := map[string]liveKeys{}
	limit := virtual.Pick(s.r, 15*time.Second, 15*time.Second, 80*time.Second)
	_ = s.each(site.nodes, func(node int) error { // Any call may fail.
		name := sitesMaps[slices.Index(site.nodes, node)%len(sitesMaps)]
		return s.retry(limit, func(ctx context.Context) error {
			key := s.unique("key")
			err := s.put(ctx, s.c.Node(node), name, key)
			s.calls.Lock()
			defer s.calls.Unlock()
			site.history.content(name)
			if err != nil {
				s.uncertain[key] = true
			} else {
				acknowledged[name] = liveKeys{key: true} // No site has more nodes than there are maps.
			}
			return err
		})
	})
	return acknowledged
}

// resume ends a site's wait, whether or not the other site was promoted.
func (s *sitesRun) resume(site *sitesSite) {
	s.c.Note("-- resume site %s", site.name)
	node := virtual.Pick(s.r, site.nodes...)
	s.stuck = !s.must("ResumeSite returns", node, func(ctx context.Context) error { return copycat.ResumeSite(ctx, s.c.Node(node)) })
	site.waits = false
	s.split = s.split || site.other.serves()
}
