//go:build system

package scenario

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/bench/internal/measure"
	"github.com/copycat-replication/copycat/bench/internal/wan"
)

func TestLimits(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	c := wanCase{rtt: [3]time.Duration{30 * ms, 70 * ms, 100 * ms}, perCenter: 2, link: wan.Link{Rate: 80e6}}
	three := c.layout(&measure.Machine{SyncP50: 2000, DiskRate: 100e6})
	two := layout{
		{nodes: 2, sync: ms, links: []siteLink{{roundTrip: ms}, {roundTrip: 50 * ms}}},
		{nodes: 1, sync: ms, links: []siteLink{{roundTrip: 50 * ms}, {}}},
	}
	for name, pair := range map[string][2]time.Duration{
		"commit at the leader":        {three.commit(0, 0), 32 * ms},
		"commit at the far site":      {three.commit(2, 0), 72 * ms},
		"read at the leader":          {three.read(0, 0), 30 * ms},
		"failover between the others": {three.failover(0), 200 * ms},
		"transfer":                    {three.failover(noCenter), 60 * ms},
		"a site with a majority":      {two.commit(0, 0), 2 * ms},
		"a site without one":          {two.commit(1, 1), 51 * ms},
	} {
		if pair[0] != pair[1] {
			t.Errorf("%s: %v, want %v", name, pair[0], pair[1])
		}
	}
	for plan, want := range map[load.Plan]float64{
		{Outstanding: 32, Payload: 100}:              1000, // the window
		{Outstanding: 32, Payload: 100, Rate: 7}:     7,
		{Outstanding: 32, Payload: 1e6}:              10,  // the link
		{Outstanding: 32, Payload: 1e6, Words: true}: 100, // the disk
	} {
		if got := three.loadLimits(plan, 0, 0).OpsPerSecond; got != want {
			t.Errorf("%+v: %v a second, want %v", plan, got, want)
		}
	}
}
