//go:build system

package scale

import (
	"fmt"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// wanCase is one row of the table of WAN cost.
type wanCase struct {
	structures  int
	busy        bool // or else each structure changes every two seconds
	subscribers int  // in each site
	api         string
}

var openers = map[string]opener{"channels": openChannels, "map": openMap}

func (c wanCase) String() string {
	return fmt.Sprintf("structures=%d,busy=%t,subscribers=%d,%s", c.structures, c.busy, c.subscribers, c.api)
}

// load returns the case's load, and for how many periods it is measured. A single structure has a state of 1.5 MiB,
// which is overwritten eight times, so that its snapshots count.
func (c wanCase) load() (l load, periods int) {
	switch {
	case c.structures == 1 && c.busy:
		return load{period: 500 * time.Millisecond, size: 32 << 10, slots: 48}, 384
	case c.structures == 1:
		return load{period: 2 * time.Second, size: 128 << 10, slots: 12}, 96
	case c.busy:
		return load{period: 250 * time.Millisecond, size: 4 << 10, slots: 1}, 8
	}
	return load{period: 2 * time.Second, size: 8 << 10, slots: 1}, 3
}

// run checks that each written byte reaches the far site about once, and that a write waits for one round trip to the near site.
func (c wanCase) run(t *testing.T) {
	simulateWAN(t, c.subscribers, continent, nil, func(w wan) {
		tables := w.openEverywhere(c.structures, openers[c.api])
		l, periods := c.load()
		w.write(tables, l, max(l.slots, 3))

		before := w.sentTo(far)
		took := w.write(tables, l, periods)
		copies := (w.sentTo(far) - before) / float64(periods*c.structures*l.size)
		trips := float64(took.percentile(95)) / float64(continent.homeNear)
		w.t.Logf("%.2f bytes for each written one, %.2f round trips", copies, trips)
		if copies < 1 || copies > 1.5 {
			w.t.Errorf("the far site got %.2f bytes for each written one", copies)
		}
		if trips < 1 || trips > 1.2 {
			w.t.Errorf("a write waits for %.2f round trips", trips)
		}
	})
}

// quickCases are the part of the table that runs in every test run.
var quickCases = []wanCase{
	{structures: 70, subscribers: 2, api: "channels"},
	{structures: 1, subscribers: 2, api: "map"},
}

func TestWANCost(t *testing.T) {
	for _, c := range quickCases {
		t.Run(c.String(), c.run)
	}
}

func TestWANCostTable(t *testing.T) {
	long.Only(t)
	for _, structures := range []int{1, 100} {
		for _, busy := range []bool{false, true} {
			for _, subscribers := range []int{1, 4} {
				for _, api := range []string{"channels", "map"} {
					c := wanCase{structures, busy, subscribers, api}
					t.Run(c.String(), c.run)
				}
			}
		}
	}
}

// Beyond 64 structures, those that are rarely written quiesce after each write. They must fail over as fast as active ones,
// whichever site writes to them.
func TestSiteLossBesideManyStructures(t *testing.T) {
	long.Only(t)
	pause := func(structures, writer int) (longest time.Duration) {
		simulateWAN(t, 1, continent, nil, func(w wan) {
			l := load{period: 2 * time.Second, size: 16, slots: 1}
			w.open(home, structures, openChannels)
			tables := w.open(writer, structures, openChannels)
			w.write(tables, l, 3)
			if led := w.leads(home); led != structures {
				w.t.Fatalf("the first site leads %d of %d structures", led, structures)
			}
			w.Crash(home)
			longest = w.write(tables, l, 2).percentile(100)
		})
		return longest
	}
	for _, writer := range []int{near, far} {
		few, many := pause(20, writer), pause(80, writer)
		t.Logf("site %d: %v and %v", writer, few, many)
		if many > few+150*time.Millisecond {
			t.Errorf("a write in site %d pauses for %v beside 20 structures, and for %v beside 80", writer, few, many)
		}
	}
}
