//go:build system

package standby_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// The standby's new disk has to wait for its votes: it has no name, or a primary machine has just changed its disk too.
func TestNewStandbyDiskHasItsCopiesBeforeItsVotes(t *testing.T) {
	for _, c := range []struct {
		layout string
		named  bool
	}{{"aabb", false}, {"aabb", true}, {"ab", false}} {
		t.Run(fmt.Sprintf("%s,named=%t", c.layout, c.named), func(t *testing.T) {
			withLayout(t, c.layout, func(t *testing.T, s sites) {
				const maps = 6
				for i := range maps {
					s.put(s.open(0, fmt.Sprint("m", i)), "k", 1)
				}
				s.settle()
				if c.named {
					s.renew(0)
					s.settle()
				}
				s.renew(s.size)
				time.Sleep(time.Minute)
				for _, g := range s.Node(0).Status().Structures {
					if slices.Contains(g.Voters, s.nodeID(s.size)) && !c.named {
						t.Errorf("the new disk votes in %s already", g.ID)
					}
				}
				s.loseA()
				s.promote(s.Len()-1, copycat.PromoteOptions{Force: true}) // the old disk may only be late
				for i := range maps {
					s.expect(s.size, fmt.Sprint("m", i), "k", 1)
				}
			}, func(opt *virtual.Options) {
				configure := opt.Configure
				opt.Configure = func(i int, cfg *copycat.Config) {
					configure(i, cfg)
					cfg.ReplaceAfter, cfg.BootstrapExpect = podReplaceAfter, len(c.layout)
					if c.named {
						cfg.NodeName = fmt.Sprint("n", i)
					}
				}
			})
		})
	}
}
