package rebalance

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
)

func TestCallersChooseTheLeaderWhileThePreferredSiteIsDown(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isDown, hasStandby bool
		want               string
	}{
		"it runs":           {want: "a"},
		"it is down":        {isDown: true, want: "f"},
		"it is the primary": {isDown: true, hasStandby: true, want: "a"},
	} {
		got := chosenSite("apf", 10*time.Millisecond, calls{3: 1}, nil, func(v *View) {
			v.State.Options.PreferredDataCenter = "P"
			if c.isDown {
				delete(v.Centers, fixture.NodeN(2))
			}
			if c.hasStandby {
				v.Sites = map[id.Node]string{fixture.NodeN(2): "p"}
			}
		})
		if got != c.want {
			t.Errorf("%s: the leader is in %s, want %s", name, got, c.want)
		}
	}
}
