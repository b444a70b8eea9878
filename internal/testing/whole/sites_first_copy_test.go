package whole

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

var firstCopySeeds = flag.Uint64("whole.copies", long.Third[uint64](12), "the number of seeds of TestPromotionAfterFirstCopies")

// A filled map has firstCopyKeys values. Together they need several appends, and the larger sizes cause a snapshot.
const firstCopyKeys = 40

// connectionLife is how long a connection outlasts a cut link. Until then, the link is only slow.
const connectionLife = 10 * time.Second

// TestPromotionAfterFirstCopies fills maps while the standby site is down, cut off or being replaced, and then copies
// them over a slow link. The primary site is lost either right after wait has passed on one node of the standby, and
// then nothing may be missing; or amid the copy, and then Promote must not accept a part of a map without Force.
func TestPromotionAfterFirstCopies(t *testing.T) {
	long.Only(t)
	liveSeeds(t, *firstCopySeeds, func(t *testing.T, seed uint64) {
		layout := liveLayout{
			Nodes:   virtual.Pick(virtual.Rand(seed, "layout"), "ab", "aabb", "aabb", "aabbB", "aabbb", "aaabb", "aaabbb"),
			Profile: copycat.WAN, Latency: 25 * time.Millisecond, ReplaceAfter: 30 * time.Second,
		}
		liveSimulate(t, seed, layout, func(g *liveRig) { (&firstCopyRun{sitesRun: newSitesRun(g)}).run() })
	})
}

// firstCopyRun is one seed of TestPromotionAfterFirstCopies. Site a is the primary one.
type firstCopyRun struct {
	*sitesRun
	uncopied []string // the maps of which the standby had no copy when it returned
	onlyLags bool     // the standby stays up and connected, and gets each map's appends from the first on
}

func (s *firstCopyRun) run() {
	all := s.where(func(int) bool { return true })
	if !s.start(all...) || !s.wait(all...) {
		return
	}
	s.setPrimary(s.a)
	old := s.unique("map")
	s.write(s.a, s.a.voters[0], old)
	if s.catchUp(s.b); s.stuck {
		return
	}

	bringBack := s.removeStandby(old)
	for range 1 + s.r.IntN(3) {
		s.uncopied = append(s.uncopied, s.unique("map"))
	}
	for _, name := range s.uncopied {
		s.fill(name)
	}
	if !slices.Contains(s.uncopied, old) && s.chance(0.5) {
		s.fill(old) // this copy merely lags
	}
	s.pause(0, virtual.Pick(s.r, time.Second, 40*time.Second)) // the maps may quiesce
	s.slowLink()
	if !bringBack() {
		return
	}
	s.draw(liveStep{1, s.promoteAfterWait}, liveStep{1, s.promoteAmidCopy})
}

// removeStandby takes the standby site away. old is the only map of which it has a copy.
func (s *firstCopyRun) removeStandby(old string) (bringBack func() bool) {
	bringBack = func() bool { return s.start(s.b.nodes...) }
	s.draw(
		liveStep{3, func() { s.lose(s.b) }},
		liveStep{2, func() {
			s.cutLink()
			cutAt := time.Now()
			bringBack = func() bool {
				s.onlyLags = time.Since(cutAt) < connectionLife
				s.heal()
				return true
			}
		}},
		liveStep{1, func() {
			for _, node := range s.b.nodes {
				s.c.Wipe(node)
			}
			s.noteLoss(s.b)
			s.uncopied = append(s.uncopied, old)
		}},
	)
	s.pause(0, virtual.Pick(s.r, time.Second, 40*time.Second)) // gossip may not have noticed yet
	return bringBack
}

// fill writes values that do not compress.
func (s *firstCopyRun) fill(name string) {
	p, size := s.c.Process(virtual.Pick(s.r, s.a.voters...)), virtual.Pick(s.r, 16<<10, 16<<10, 48<<10)
	s.c.Note("fill %q on node %d with values of %d bytes", name, p.Index, size)
	s.must("a site that leads takes writes", p.Index, func(ctx context.Context) error {
		return liveWithMap(ctx, s.liveRig, p.Node, name, func(m *kv.Map[[]byte]) (err error) {
			for i := 0; i < firstCopyKeys && err == nil; i++ {
				key, value := s.unique("key"), make([]byte, size)
				_, _ = rand.Read(value) // never fails
				_, err = m.Put(ctx, key, value)
				s.record(s.a, p, name, key, err)
			}
			return err
		})
	})
}

// slowLink limits the bandwidth to the standby site, or to all its nodes but one, which then finishes first.
func (s *firstCopyRun) slowLink() {
	spared := virtual.Pick(s.r, -1, virtual.Pick(s.r, s.b.voters...))
	s.c.Degrade("the link to the standby", memnet.Quality{Rate: virtual.Pick(s.r, 100<<10, 300<<10, 1<<20)}, func(from, to int) bool {
		return s.dataCenter(from) == s.a.name && s.dataCenter(to) == s.b.name && to != spared
	})
}

// awaitCopy waits until a node of the standby has so many changes of a map that it lacked.
func (s *firstCopyRun) awaitCopy(changes uint64) {
	name := virtual.Pick(s.r, s.uncopied...)
	has := func(node int) bool {
		status, _ := s.c.Node(node).DataStructureStatus(copycat.NamedID(name))
		return status.Commits >= changes
	}
	for began := time.Now(); !slices.ContainsFunc(s.b.voters, has); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > liveHealing {
			s.violated("the standby gets a copy", "no node has %d changes of %q", changes, name)
			return
		}
	}
	s.c.Note("the standby has at least %d changes of %q", changes, name)
}

// losePrimary also cuts the link, so that nothing in flight arrives.
func (s *firstCopyRun) losePrimary() {
	s.cutLink()
	for _, node := range s.a.nodes {
		s.c.Crash(node)
	}
	s.noteLoss(s.a)
	s.pause(0, 40*time.Second)
}

func (s *firstCopyRun) promoteAfterWait() {
	if s.chance(0.5) {
		s.awaitCopy(1)
	}
	if s.chance(0.3) {
		s.write(s.a, virtual.Pick(s.r, s.a.voters...), virtual.Pick(s.r, s.a.history.names()...))
	}
	if s.catchUpOn(s.b, virtual.Pick(s.r, s.b.voters...)); s.stuck {
		return
	}
	s.losePrimary()
	s.promote(s.b)
}

func (s *firstCopyRun) promoteAmidCopy() {
	s.awaitCopy(1 + s.r.Uint64N(firstCopyKeys*3/4))
	s.losePrimary()
	if s.chance(0.3) {
		s.end(s.b.nodes...)
		s.start(s.b.nodes...)
	}
	node := virtual.Pick(s.r, s.b.voters...)
	var refusal error
	if !s.must("a promotion completes or is refused", node, func(ctx context.Context) error {
		_, err := copycat.Promote(ctx, s.c.Node(node), copycat.PromoteOptions{})
		if errors.Is(err, copycat.ErrPromotionRefused) {
			refusal, err = err, nil
		}
		return err
	}) {
		return
	}
	if refusal != nil {
		s.c.Note("the promotion is refused: %.300v", refusal)
		return
	}
	s.audit("after a promotion", s.b, node)
	for _, name := range s.uncopied {
		// A map of which nothing has crossed the link is lost like any other write that the standby lacks.
		found := s.b.history.content(name).must
		if lost := s.a.history.content(name).must.without(found); len(found) > 0 && len(lost) > 0 && !s.onlyLags {
			s.violated("a partial first copy needs force", "%q has %d keys, and lacks %d", name, len(found), len(lost))
		}
	}
}
