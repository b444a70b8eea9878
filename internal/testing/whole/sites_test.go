package whole

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

var sitesCount = flag.Uint64("whole.sites", 0, "the number of seeds of TestTwoSites; 0 means a few")

// sitesEvents is the number of events in a seed, apart from those that bring the sites together at its end.
const sitesEvents = 9

// TestTwoSites cuts the link between two sites, and loses, restarts and promotes either site in any order. Every site
// that leads keeps working. When the sites meet, all nodes must have the history of the last promotion.
// The faults that could cause a second primary site are in sites_fork_test.go.
func TestTwoSites(t *testing.T) {
	long.Medium(t)
	liveSeeds(t, cmp.Or(*sitesCount, long.Size[uint64](2, 12)), func(t *testing.T, seed uint64) {
		r := virtual.Rand(seed, "layout")
		layout := liveLayout{
			// C is a client outside both sites.
			Nodes:          virtual.Pick(r, "aabb", "aabb", "aabbC", "aabbC", "aabbC", "aabbB", "aabbb", "aaabb", "ab"),
			Profile:        virtual.Pick(r, copycat.LAN, copycat.WAN, copycat.WAN),
			Latency:        2 * time.Millisecond,
			ReplaceAfter:   virtual.Pick(r, 30*time.Second, time.Minute),
			AwaitOtherSite: virtual.Pick(r, 0, 0, 0, 15*time.Second),
			Named:          seed%3 != 0,
			SinglePort:     seed%2 == 1,
		}
		if layout.Profile == copycat.WAN {
			layout.Latency = 25 * time.Millisecond
		}
		liveSimulate(t, seed, layout, func(g *liveRig) { newSitesRun(g).run() })
	})
}

// sitesSite is what the test knows of one site.
type sitesSite struct {
	name          string
	nodes, voters []int
	other         *sitesSite
	up            bool
	// leads means that the site has the majorities of its own history. After a promotion both sites do, until they meet.
	leads bool
	// alone means that the site was promoted, and has not met the other one since.
	alone bool
	// waits means that the site has restarted, and must acknowledge nothing until it meets the other one.
	waits bool
	// promoting means that the site's processes have made a promotion, and have not heard the other site since. A
	// further command then only continues that promotion.
	promoting  bool
	promotedAt time.Time
	history    *sitesHistory
}

func (s *sitesSite) serves() bool { return s.up && s.leads && !s.waits }

// sitesRun is one seed of TestTwoSites.
type sitesRun struct {
	*liveRig
	a, b       *sitesSite
	heal       func() // nil while the link works
	promotions int
	// together means that both sites run, have met, and have one history.
	together bool
	// split means that the schedule has let both sites lead at once, so that each may grant a lock.
	split bool
	// stuck means that a violation has left the cluster in a state that the model does not know.
	stuck bool
	// grewApart means that the store has grown without its standby, which may then lose keys that have moved.
	grewApart bool
	// returnsRelied counts the returns after which the other site was lost at once. A limit lets the seed end.
	returnsRelied int

	// outsider is the client outside both sites, or -1. It has the history of outsiderSide, unless that is nil.
	outsider     int
	outsiderSide *sitesSite

	// calls guards the histories and the following fields, while programs run concurrently.
	calls     sync.Mutex
	uncertain liveKeys          // writes with an unknown outcome, which may or may not exist in any history
	births    map[string]uint64 // by key, the creation of the map that acknowledged it
	abandoned []sitesAbandoned
	awaits    []sitesAwait
	locks     []string
	holds     []sitesHold
	issued    map[string]uint64 // by lock, the highest token of any history
}

func newSitesRun(g *liveRig) *sitesRun {
	site := func(name string) *sitesSite {
		nodes := g.where(func(node int) bool { return g.dataCenter(node) == name })
		voters := g.where(func(node int) bool { return g.dataCenter(node) == name && g.votes(node) })
		return &sitesSite{name: name, nodes: nodes, voters: voters, up: true, history: newSitesHistory()}
	}
	s := &sitesRun{
		liveRig: g, a: site("a"), b: site("b"), outsider: slices.Index([]byte(g.Nodes), 'C'), together: true,
		uncertain: liveKeys{}, births: map[string]uint64{}, locks: []string{"lock"}, issued: map[string]uint64{},
	}
	s.a.other = s.b
	s.b.other = s.a
	return s
}

// winner returns the site whose history survives if the sites meet now.
func (s *sitesRun) winner() *sitesSite {
	order := cmp.Compare(s.a.history.timeline, s.b.history.timeline)
	if order > 0 || (order == 0 && s.a.leads) {
		return s.a
	}
	return s.b
}

func (s *sitesRun) diverged() bool { return s.a.history.timeline != s.b.history.timeline }

func (s *sitesRun) run() {
	all := s.where(func(int) bool { return true })
	if !s.start(all...) || !s.wait(all...) {
		return
	}
	s.setPrimary(s.a)
	for _, name := range []string{sitesMaps[0], sitesMaps[1], liveStore} {
		s.write(s.a, s.a.voters[0], name)
	}
	s.lock(s.a, s.a.voters[0], s.locks[0])
	s.catchUp(s.b)
	for event := 0; event < sitesEvents && !s.stuck; event++ {
		if s.together {
			s.separate()
		} else {
			s.goOnApart()
		}
		for _, site := range []*sitesSite{s.a, s.b} {
			if site.serves() && !s.stuck {
				s.work(site)
			}
		}
	}
	for !s.together && !s.stuck {
		s.draw(
			liveStep{liveIf(s.heal != nil, 3), s.repairLink},
			liveStep{liveIf(!s.a.up, 1), func() { s.bringBack(s.a) }},
			liveStep{liveIf(!s.b.up, 1), func() { s.bringBack(s.b) }},
		)
	}
	if !s.stuck {
		// A replica that a node uses against the catalog may be destroyed only at its next start.
		s.restart(s.winner())
	}
}

// separate draws an event for sites that are together.
func (s *sitesRun) separate() {
	primary := s.winner()
	s.draw(
		liveStep{6, s.cutLink},
		liveStep{2, func() { s.lose(primary) }},
		liveStep{3, func() { s.loseAmidCreations(primary) }},
		liveStep{1, func() { s.lose(primary.other) }},
		liveStep{2, func() { s.setPrimary(primary.other) }},
		liveStep{liveIf(s.Named, 3), func() { s.moveUnseen(primary) }},
	)
}

// goOnApart draws an event for sites that cannot reach each other. The weights favor promotions and returns.
func (s *sitesRun) goOnApart() {
	steps := []liveStep{
		{liveIf(s.heal != nil, 2), s.repairLink},
		{liveIf(s.heal != nil && s.a.up != s.b.up && s.diverged(), 10), s.repairLink},
		{liveIf(s.heal == nil, 1), s.cutLink},
		{liveIf(s.a.up || s.b.up, 1), func() { s.pause(30*time.Second, 150*time.Second) }},
	}
	for _, site := range []*sitesSite{s.a, s.b} {
		behind := site.history.timeline < site.other.history.timeline
		promote := func() { s.promote(site) }
		steps = append(steps,
			liveStep{liveIf(site.up && !site.leads, 3), promote},
			liveStep{liveIf(site.up && !site.leads && !site.other.up, 30), promote},
			liveStep{liveIf(site.serves() && behind && !site.promoting, 8), promote},
			liveStep{liveIf(site.serves() && !behind, 1), promote},
			liveStep{liveIf(site.serves(), 3), func() { s.lose(site) }},
			liveStep{liveIf(site.serves() && site.other.up && !site.other.leads, 8), func() { s.lose(site) }},
			liveStep{liveIf(site.up, 1), func() { s.restart(site) }},
			liveStep{liveIf(!site.up, 2), func() { s.bringBack(site) }},
			liveStep{liveIf(!site.up && behind, 5), func() { s.bringBack(site) }},
			liveStep{liveIf(!site.up && behind, 10), func() { s.bootBeforeLink(site) }},
			liveStep{liveIf(site.waits && site.leads, 3), func() { s.resume(site) }},
			liveStep{liveIf(site.waits && site.leads, 2), promote},
			liveStep{liveIf(site.waits && s.heal != nil, 4), s.repairLink},
		)
	}
	s.draw(steps...)
}

// cutLink leaves the outside client on one side, because the nodes would otherwise reach each other through it.
func (s *sitesRun) cutLink() {
	side := s.winner()
	near := func(node int) bool { return node == s.outsider || s.dataCenter(node) == side.name }
	s.heal = s.c.CutWhere("the link between the sites", func(from, to int) bool { return near(from) != near(to) })
	s.together = false
}

func (s *sitesRun) repairLink() {
	s.heal()
	s.heal = nil
	if s.a.up && s.b.up {
		s.meet(nil)
	}
}

func (s *sitesRun) lose(site *sitesSite) {
	s.c.Note("-- lose site %s", site.name)
	s.end(site.nodes...)
	s.noteLoss(site)
}

func (s *sitesRun) noteLoss(site *sitesSite) {
	site.up = false
	site.waits = false
	site.promoting = false
	s.together = false
	// A site that hears of a later promotion stops serving. The model does not follow that, so no client may tell it.
	if s.outsider >= 0 && s.diverged() && site == s.winner() {
		s.c.Crash(s.outsider)
	}
}

// loseAmidCreations cuts the power of the primary site while it creates a map and grows the store.
func (s *sitesRun) loseAmidCreations(site *sitesSite) {
	s.c.Note("-- lose site %s amid creations", site.name)
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	var programs sync.WaitGroup
	p := s.c.Process(virtual.Pick(s.r, site.voters...))
	growing := make(chan struct{})
	programs.Go(func() { s.growOnce(ctx, p, growing) })
	<-growing
	programs.Go(func() { _ = s.writeOnce(ctx, site, p, s.unique("map")) }) // The model records the outcome.
	s.pause(0, virtual.Pick[time.Duration](s.r, 2, 6, 20)*s.Latency)
	for _, node := range site.nodes {
		s.c.Crash(node)
	}
	cancel()
	programs.Wait()
	s.noteLoss(site)
}

func (s *sitesRun) restart(site *sitesSite) {
	s.lose(site)
	s.pause(0, 3*time.Second)
	s.bringBack(site)
}

func (s *sitesRun) bringBack(site *sitesSite) {
	s.c.Note("-- start site %s", site.name)
	meets := s.heal == nil && site.other.up
	if meets && s.diverged() {
		s.pause(0, virtual.Pick(s.r, time.Second, 70*time.Second)) // Gossip treats a node differently after a minute.
	}
	if s.Named && s.chance(0.4) {
		s.move(site)
	}
	if meets && s.chance(0.15) {
		s.c.Note("the return will be interrupted")
		s.start(site.nodes...)
		s.pause(0, 3*time.Second)
		s.end(site.nodes...)
	}
	// A configured AwaitOtherSite runs out before the start returns.
	mustWait := s.AwaitOtherSite == 0
	start := s.startSite
	if meets && mustWait && s.Named && s.diverged() && s.chance(0.5) {
		start = s.bootBeforeNames
	}
	if start(site); s.stuck {
		return
	}
	switch {
	case meets:
		s.meet(site)
	case mustWait:
		site.waits = true
		s.checkWait(site)
	case site.serves() && site.other.serves():
		s.split = true
	}
}

func (s *sitesRun) startSite(site *sitesSite) {
	site.up = s.start(site.nodes...)
	s.stuck = !site.up
}

// promote runs the command until it succeeds. A first attempt may time out, and the site may then restart.
func (s *sitesRun) promote(site *sitesSite) {
	// The clock orders promotions that do not know of each other, with a grain of some seconds.
	time.Sleep(time.Until(site.other.promotedAt.Add(20 * time.Second)))
	s.c.Note("-- promote site %s", site.name)
	if site.other.serves() {
		s.split = true
	}
	node := virtual.Pick(s.r, site.voters...)
	var options copycat.PromoteOptions
	promote := func(ctx context.Context) error {
		_, err := copycat.Promote(ctx, s.c.Node(node), options)
		return err
	}
	if s.Named && !site.alone && s.chance(0.3) {
		repair := s.failNames(site)
		if s.checkRefusal(site); s.stuck {
			return
		}
		if options.OtherSiteStopped = !site.other.up; options.OtherSiteStopped {
			defer repair()
		} else {
			repair()
		}
	}
	if s.chance(0.25) {
		// The command first gives a silent site ten seconds to answer, and one that refuses connections up to two.
		limit := virtual.Pick(s.r, 2*time.Second, 10*time.Second, 10*time.Second) + virtual.Between(s.r, 0, virtual.Pick(s.r, 30*time.Millisecond, time.Second))
		err := s.once(limit, promote)
		s.c.Note("the first attempt has ended: %.100v", err)
		if s.chance(0.5) {
			s.end(site.nodes...)
			site.promoting = false
			s.start(site.nodes...)
		}
	}
	err := s.retry(livePatience, promote)
	if errors.Is(err, copycat.ErrPromotionRefused) {
		s.violated("a promotion needs no force", "site %s: %v", site.name, err)
	} else if err != nil {
		s.violated("a promotion completes", "site %s: %v", site.name, err)
	}
	if s.stuck = err != nil; s.stuck {
		return
	}
	continued := site.promoting
	if !continued {
		s.promotions++
		site.history.timeline = s.promotions
		site.history.tokens = maps.Clone(s.issued)
	}
	if !site.leads {
		clear(site.history.had) // The audit finds out what has crossed the link.
	}
	site.leads = true
	site.alone, site.waits = true, false
	site.promoting = true
	site.promotedAt = time.Now()
	s.outsiderSide = nil
	s.audit("after a promotion", site, node)
	if !s.stuck && s.chance(0.5) && s.wait(site.voters...) {
		s.checkVoters(site)
	}
}

// setPrimary is a planned switch-over, which loses nothing.
func (s *sitesRun) setPrimary(site *sitesSite) {
	s.c.Note("-- make site %s the primary one", site.name)
	node := virtual.Pick(s.r, site.voters...)
	if !s.mustWithin(2*livePatience, "setting the primary site returns", node, func(ctx context.Context) error {
		return copycat.SetPrimaryDataCenter(ctx, s.c.Node(node), site.name)
	}) {
		s.stuck = true
		return
	}
	if site.other.leads {
		site.history = site.other.history.clone()
	}
	site.leads = true
	site.other.leads = false
	s.outsiderSide = site
	s.catchUp(site.other)
}

func (s *sitesRun) catchUp(standby *sitesSite) { s.catchUpOn(standby, standby.nodes...) }

// catchUpOn runs wait on some of the standby's nodes. From then on the standby has all that the primary site has.
func (s *sitesRun) catchUpOn(standby *sitesSite, nodes ...int) {
	if s.stuck || !s.wait(nodes...) {
		s.stuck = true
		return
	}
	standby.history = standby.other.history.clone()
}

// meet follows the sites from the moment that they can reach each other. returned is the site that has just started, if any.
func (s *sitesRun) meet(returned *sitesSite) {
	winner := s.winner()
	loser := winner.other
	s.c.Note("-- the sites meet, and the history of site %s must survive", winner.name)
	s.abandon(loser)
	// A node that starts or waits asks the other site before it votes. Any other serves its history until it hears the news.
	unaware := s.diverged() && returned != loser && !loser.waits
	s.split = unaware
	copiesAnew := s.diverged()
	rushes := s.diverged() && !unaware && s.chance(0.5)
	if rushes {
		s.rush(winner)
	}
	if unaware && !s.awaitNews(winner) {
		s.stuck = true
		return
	}
	loser.leads = false
	for _, site := range []*sitesSite{loser, winner} {
		site.promoting, site.alone, site.waits = false, false, false
	}
	s.split = false
	s.together = true
	justReturned := returned == loser && !rushes
	relies := copiesAnew || (!s.grewApart && s.chance(0.3))
	if justReturned && relies && s.returnsRelied < 2 {
		s.returnsRelied++
		s.c.Note("rely on wait at once")
		if s.catchUpOn(loser, virtual.Pick(s.r, loser.voters...)); !s.stuck {
			s.lose(winner)
			s.promote(loser)
		}
		return
	}
	if s.catchUp(loser); !s.stuck {
		s.checkMeeting(winner)
	}
}

// awaitNews waits until every node of the losing site has heard of the winning promotion.
func (s *sitesRun) awaitNews(winner *sitesSite) bool {
	for _, node := range winner.other.voters {
		if !s.mustWithin(liveHealing, "the last promotion wins", node, func(ctx context.Context) error {
			primary, err := copycat.PrimaryDataCenter(ctx, s.c.Node(node))
			if err == nil && primary != winner.name {
				return fmt.Errorf("the primary site is %s, although %s was promoted last", primary, winner.name)
			}
			return err
		}) {
			return false
		}
	}
	time.Sleep(15 * time.Second)
	return true
}
