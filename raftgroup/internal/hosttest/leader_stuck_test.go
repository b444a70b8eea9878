package hosttest_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestLeadDoesNotSwing has all proposals come from a data center with two
// voters, one of which is to move to a third data center. Who leads hands over
// before it is moved, and the lead must not be drawn back to it meanwhile by the
// proposals, or by an option that wishes for it there: it would never move.
func TestLeadDoesNotSwing(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for i := range 4 {
		from, want := 1+i%2, []string{"", "dc2"}[i/2] // one of the two is the voter that moves
		t.Run(fmt.Sprint(from, want), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := rig.New(t, 0, 52)
				for _, dc := range []string{"dc1", "dc2", "dc2"} {
					c.Add(dc).Start()
				}
				s := c.Born(rig.Structure(9), 3, api.Options{PreferredDataCenter: want})
				l := startLoad(subscribe(t, c.Nodes[from], api.SubscriptionConfig{Structure: s}))
				c.Wait(2*time.Minute, "the lead where the proposals come from", func() bool {
					leader, _, ok := leadNode(c, s)
					return ok && leader.DataCenter == "dc2"
				})
				c.Add("dc3").Start()
				c.Wait(5*time.Minute, "a voter in each data center", func() bool {
					nodes, _ := voterNodes(c, s)
					dcs := make(map[string]bool)
					for _, n := range nodes {
						dcs[n.DataCenter] = true
					}
					return len(nodes) == 3 && len(dcs) == 3
				})
				c.Wait(2*time.Minute, "the lead where the proposals come from, again", func() bool {
					leader, _, ok := leadNode(c, s)
					return ok && leader.DataCenter == "dc2"
				})
				l.end(t, c)
			})
		})
	}
}
