//go:build system

package table

import (
	"slices"
	"testing"
	"time"
)

// copies returns a multiple of the large state's size.
func copies(n float64) int { return int(n * keys * float64(large.valueSize)) }

// limits holds the most that some rows may cost. A zero field has no limit.
var limits = map[string]Cost{
	"leader-stops/1-1-1/small":       {LongestWrite: pause, UntilCurrent: 2 * time.Second, Elections: 2},
	"link-cut/1-1-1/small":           {LongestWrite: 5 * time.Second, UntilCurrent: 5 * time.Second, Elections: 2},
	"follower-destroyed/1-1-1/large": {LongestWrite: pause, UntilCurrent: 3 * time.Second, WANBytes: copies(2)},
	"producer-destroyed/1-1-1/large": {WANBytes: copies(2.6)}, // the fresh snapshot is also due in the third site
	"pod-starts/1-1-1/large":         {WANBytes: copies(0.3)},
	"site-returns/pods/large":        {UntilCurrent: 2 * time.Second, WANBytes: copies(2)},
	"backup-elsewhere/1-1-1/large":   {BackupBytes: copies(2)},
	"site-flaps/1-1-1/small":         {Pauses: 3, Elections: 6},
	"two-stop-60ms/2-2-1/small":      {LongestWrite: time.Second},
	"stop-beside-dead/2-2-1/small":   {LongestWrite: time.Second},
	"far-poller/1-1-1/small":         {SettledWrite: 20 * time.Millisecond, Elections: 1},
	"callers-elsewhere/2-2-1/small":  {SettledRead: 120 * time.Millisecond, Elections: 1},
}

func TestLimits(t *testing.T) {
	all := rows()
	for name, limit := range limits {
		t.Run(name, func(t *testing.T) {
			i := slices.IndexFunc(all, func(r row) bool { return r.name == name })
			if i < 0 {
				t.Fatal("the table has no such row")
			}
			cost := play(t, all[i])
			t.Logf("%+v", cost)
			atMost(t, "longest write", cost.LongestWrite, limit.LongestWrite)
			atMost(t, "pauses", cost.Pauses, limit.Pauses)
			atMost(t, "time until current", cost.UntilCurrent, limit.UntilCurrent)
			atMost(t, "WAN bytes", cost.WANBytes, limit.WANBytes)
			atMost(t, "elections", cost.Elections, limit.Elections)
			atMost(t, "backup bytes", cost.BackupBytes, limit.BackupBytes)
			atMost(t, "settled write", cost.SettledWrite, limit.SettledWrite)
			atMost(t, "settled read", cost.SettledRead, limit.SettledRead)
		})
	}
}

func atMost[N int | time.Duration](t *testing.T, what string, got, limit N) {
	t.Helper()
	if limit > 0 && got > limit {
		t.Errorf("%s: got %v, want at most %v", what, got, limit)
	}
}
