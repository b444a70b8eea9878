//go:build system

package standby_test

import (
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// The list has no effect on two sites, but it must still be there when the cluster gains a third.
func TestListSurvivesAPromotionAndARecovery(t *testing.T) {
	twoSites(t, 1, func(t *testing.T, s sites) {
		list := []string{"b", "a"}
		s.put(s.open(0, "created", kv.WithPlacement(copycat.WithVoterDataCenters(list...))), "k", 1)
		s.put(s.open(0, "altered"), "k", 1)
		s.ok(s.Node(0).AlterDataStructure(s.within(time.Minute), copycat.NamedID("altered"), copycat.WithVoterDataCenters(list...)))
		s.settle()
		expectLists := func(after string, node int) {
			t.Helper()
			for _, name := range []string{"created", "altered"} {
				s.expect(node, name, "k", 1)
				if st, _ := s.Node(node).DataStructureStatus(copycat.NamedID(name)); !slices.Equal(st.Options.VoterDataCenters, list) || st.FeatureLevel != 4 {
					t.Errorf("after %s, %s has level %d and %+v", after, name, st.FeatureLevel, st.Options)
				}
			}
		}
		heal := s.loseA()
		s.promote(1, copycat.PromoteOptions{})
		expectLists("the promotion", 1)

		heal()
		s.Config(0).AwaitOtherSite = time.Minute
		s.startA()
		s.settle()
		expectLists("the return", 0)

		s.loseB()
		s.Crash(0)
		s.runRecover(0, false)
		s.Config(0).AwaitOtherSite = 0
		s.startA()
		expectLists("the recovery", 0)
	})
}
