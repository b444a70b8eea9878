package survey

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
)

func TestSurveysShareOnePingForEachPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ps pings
		var sent atomic.Int64
		var surveys sync.WaitGroup
		for i := range byte(20) {
			surveys.Go(func() {
				peer := id.Node{i % 2}
				responds := ps.responds(peer, func(node id.Node) bool {
					sent.Add(1)
					time.Sleep(time.Second)
					return node[0] == 1
				})
				if responds != (peer[0] == 1) {
					t.Errorf("node %d responds: %v", peer[0], responds)
				}
			})
		}
		if surveys.Wait(); sent.Load() != 2 {
			t.Errorf("two peers got %d pings", sent.Load())
		}
	})
}

func TestSlowPeerIsPingedEverMoreRarely(t *testing.T) {
	for name, c := range map[string]struct {
		answers, reports bool
		want             []int // the seconds of the first pings
	}{
		"slow":           {answers: true, want: []int{0, 4, 12, 28, 60, 92}},
		"down":           {want: []int{0, 1, 2, 3, 4, 5}},
		"no longer slow": {answers: true, reports: true, want: []int{0, 1, 2, 3, 4, 5}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var ps pings
				var got []int
				for second := 0; len(got) < len(c.want); second++ {
					ps.responds(id.Node{1}, func(id.Node) bool { got = append(got, second); return c.answers })
					if c.reports {
						ps.forget(id.Node{1})
					}
					time.Sleep(time.Second)
				}
				if !slices.Equal(got, c.want) {
					t.Errorf("pings at %v s, want %v", got, c.want)
				}
			})
		})
	}
}
