package archive

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
)

func TestKeepFallsOnlyWhileAllNodesAnswer(t *testing.T) {
	t.Parallel()
	const week, day = 168 * time.Hour, 24 * time.Hour
	var vote keepVote
	now, keep := time.Unix(1e9, 0), span(week)
	for i, phase := range []struct {
		lasts, wanted time.Duration
		silent        int
		want          time.Duration
	}{
		{lasts: 50 * time.Minute, wanted: day, want: week},
		{lasts: 3 * time.Hour, wanted: day, silent: 1, want: week},
		{lasts: 30 * time.Minute, wanted: 2 * day, want: week},
		{lasts: 30 * time.Second, wanted: day, silent: 1, want: week},
		{lasts: 29 * time.Minute, wanted: day, want: week},
		{lasts: time.Minute, wanted: day, want: 2 * day},
		{lasts: 61 * time.Minute, wanted: day, want: day},
		{lasts: time.Second, wanted: week, silent: 1, want: week},
	} {
		for end := now.Add(phase.lasts); now.Before(end); now = now.Add(time.Second) {
			keep = vote.count(archiving.Survey{Began: now, Keep: phase.wanted, Silent: phase.silent}, keep)
		}
		if keep.duration() != phase.want {
			t.Errorf("after phase %d, Keep is %v, want %v", i, keep.duration(), phase.want)
		}
	}
}
