//go:build system

package standby_test

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
)

func TestFirstCopyInTransitNeedsForce(t *testing.T) {
	withLayout(t, "aaa", func(t *testing.T, s sites) {
		const keys = 600
		m := s.open(0, "large")
		s.put(m, "first", 1)
		for i := range keys {
			s.put(m, noise(i), i)
		}
		added := s.addTo("b")
		s.Degrade("a slow link", memnet.Quality{Rate: 20 << 10}, s.across)
		s.eventually("the standby has a part of the map", 5*time.Minute, func() bool {
			st, _ := s.Node(added).DataStructureStatus(copycat.NamedID("large"))
			return st.Commits > keys/3 && st.Commits < keys
		})
		s.loseA()
		for range 2 {
			plan := s.refused(added, copycat.PromoteOptions{}, "large", "force")
			s.expectAction(plan, "large", copycat.PromotionNoCopy)
			s.expectAction(plan, "m", copycat.PromotionRebuild)
			s.Crash(added)
			s.ok(s.Start(added))
		}
		s.expectAction(s.promote(added, copycat.PromoteOptions{Force: true}), "large", copycat.PromotionRebuild)
		s.expect(added, "large", "first", 1)
	})
}
