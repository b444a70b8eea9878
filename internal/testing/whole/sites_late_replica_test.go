package whole

import (
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// A map is created while the standby site is down. When the site returns, its voter starts empty, at about the time
// that wait begins. Wait must not take that replica for a copy.
func TestWaitCoversAReplicaThatStartsMeanwhile(t *testing.T) {
	long.Only(t)
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			layout := liveLayout{Nodes: "aabb", Profile: copycat.LAN, Latency: 2 * time.Millisecond, ReplaceAfter: time.Minute}
			liveSimulate(t, seed, layout, func(g *liveRig) {
				s := newSitesRun(g)
				if !s.start(0, 1, 2, 3) || !s.wait(0, 1, 2, 3) {
					return
				}
				s.setPrimary(s.a)
				s.lose(s.b)
				s.write(s.a, 0, sitesMaps[0])
				time.Sleep(time.Duration(seed) * 330 * time.Millisecond)
				s.b.up = s.start(s.b.nodes...)
				s.catchUp(s.b)
				for _, node := range s.a.nodes {
					s.c.Crash(node)
				}
				s.noteLoss(s.a)
				s.promote(s.b)
			})
		})
	}
}
