package whole

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// archiveSlack is how much older than its time a restore may be.
const archiveSlack = 3 * second

// archiveHistory is what has really happened. Its times are true ones, which no step of a clock changes.
type archiveHistory struct {
	mu        sync.Mutex
	writes    []archiveWrite
	settings  []clockSetting
	disturbed []time.Time // around these, the archive may have a gap
	lost      time.Time   // the store may lack all that is older
	warned    [3]time.Time
}

type archiveWrite struct {
	number          uint64
	proposed, acked time.Time
}

// clockSetting says how wrong the cluster's clock is, until the next setting.
type clockSetting struct {
	from   time.Time
	offset time.Duration
}

func (h *archiveHistory) change(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

func (h *archiveHistory) wrote(number uint64, proposed time.Time) {
	h.change(func() { h.writes = append(h.writes, archiveWrite{number, proposed, time.Now()}) })
}

func (h *archiveHistory) step(by time.Duration) {
	h.change(func() {
		if len(h.settings) > 0 {
			by += h.settings[len(h.settings)-1].offset
		}
		h.settings = append(h.settings, clockSetting{time.Now(), by})
		h.disturbed = append(h.disturbed, time.Now())
	})
}

// disturb excuses gaps from now until its result is called.
func (h *archiveHistory) disturb() (end func()) {
	from := time.Now()
	return func() {
		h.change(func() {
			for at := from; !at.After(time.Now()); at = at.Add(second) {
				h.disturbed = append(h.disturbed, at)
			}
		})
	}
}

func (h *archiveHistory) loseStore() { h.change(func() { h.lost = time.Now() }) }

func (h *archiveHistory) lostAt() (at time.Time) {
	h.change(func() { at = h.lost })
	return at
}

// silentNodes returns those that have not warned since a time.
func (h *archiveHistory) silentNodes(nodes int, since time.Time) (silent []int) {
	h.change(func() {
		for i := range nodes {
			if h.warned[i].Before(since) {
				silent = append(silent, i)
			}
		}
	})
	return silent
}

// reading returns what the cluster's clock showed at a true time.
func (h *archiveHistory) reading(at time.Time) (shown time.Time) {
	h.change(func() {
		for _, s := range h.settings {
			if !s.from.After(at) {
				shown = at.Add(s.offset)
			}
		}
	})
	return shown
}

// trueTimes returns when the cluster's clock showed a time, or would have, had it run on for a margin.
func (h *archiveHistory) trueTimes(shown time.Time, margin time.Duration) (times []time.Time) {
	h.change(func() {
		for i, s := range h.settings {
			at, until := shown.Add(-s.offset), time.Now()
			if i+1 < len(h.settings) {
				until = h.settings[i+1].from
			}
			if !at.Before(s.from.Add(-margin)) && !at.After(until.Add(margin)) {
				times = append(times, at)
			}
		}
	})
	return times
}

// bounds returns the last write that a restore of a true time must hold, and the last that it may hold.
func (h *archiveHistory) bounds(at time.Time) (least, most uint64) {
	most = 1 << 62
	h.change(func() {
		for _, w := range h.writes {
			if w.acked.Before(at.Add(-archiveSlack)) {
				least = max(least, w.number)
			}
			if w.proposed.After(at) {
				most = min(most, w.number-1)
			}
		}
	})
	return least, most
}

// isCalm reports whether the archive must have covered a true time.
func (h *archiveHistory) isCalm(at time.Time) (calm bool) {
	h.change(func() {
		near := func(d time.Time) bool { return d.Sub(at).Abs() < 15*second }
		calm = at.After(h.lost) && !slices.ContainsFunc(h.disturbed, near)
	})
	return calm
}

// archiveMoment is the result of a restore.
type archiveMoment struct {
	cluster string
	shown   time.Time
	number  uint64 // of the last write
}

// restore reads and verifies a moment. The zero time stands for the latest.
func (r *archiveRun) restore(at time.Time) (archiveMoment, error) {
	in, err := archive.Open(context.Background(), r.store.direct(), archive.Point{Time: at})
	if err != nil {
		return archiveMoment{}, err
	}
	info, err := copycat.VerifyBackup(context.Background(), in, copycat.RestoreOptions{})
	got := archiveMoment{cluster: info.ClusterID, shown: in.Time}
	for _, s := range info.Structures {
		got.number = s.Commits
	}
	return got, errors.Join(err, in.Close())
}

// checkWindow restores moments from all over the window.
func (r *archiveRun) checkWindow() {
	window := min(r.keep-5*second, time.Since(r.began))
	for ago := 16 * second; ago < window; ago += virtual.Between(r.random, second, window/8) {
		r.checkMoment(time.Now().Add(-ago).Truncate(ms))
	}
}

func (r *archiveRun) checkMoment(at time.Time) {
	h := &r.history
	shown, calm := h.reading(at), h.isCalm(at)
	got, err := r.restore(shown)
	if _, ambiguous := errors.AsType[*archive.AmbiguousError](err); ambiguous && len(h.trueTimes(shown, 70*second)) > 1 {
		return
	}
	if err != nil {
		if calm {
			r.violated("lost moment", "%v ago: %v", time.Since(at), err)
		}
		return
	}
	meant := []time.Time{at}
	if !calm { // the archive may know only of another time at which the clock showed the same
		meant = h.trueTimes(shown, 10*second)
	}
	isRight := func(at time.Time) bool {
		least, most := h.bounds(at)
		return least <= got.number && got.number <= most
	}
	if !slices.ContainsFunc(meant, isRight) {
		least, most := h.bounds(at)
		r.violated("wrong moment", "%v ago it has write %d, want %d to %d", time.Since(at), got.number, least, most)
	}
}

// watchStatus notes the warnings, and excuses the gaps at times when the nodes report a lag.
func (r *archiveRun) watchStatus(ctx context.Context) {
	for h := &r.history; virtual.Sleep(ctx, 2*second); {
		for _, p := range r.c.Running() {
			s := p.Node.Status()
			warning := archiveWarning(s)
			if strings.Contains(warning, "\n") || strings.Contains(warning, copycat.ID{}.String()) {
				r.violated("unreadable warning", "%q", warning)
			}
			// No event rolls a disk back, and all nodes always see the same store.
			if strings.Contains(warning, "lacks changes") || strings.Contains(warning, "different archives") {
				r.violated("false warning", "%q", warning)
			}
			h.change(func() {
				if warning != "" {
					h.warned[p.Index] = time.Now()
				}
				if s.Archive == nil || s.Archive.Lag > archiveSlack {
					h.disturbed = append(h.disturbed, time.Now())
				}
			})
		}
	}
}

// watchLatest runs a drill every few seconds.
func (r *archiveRun) watchLatest(ctx context.Context) {
	const patience = 80 * second
	for good := time.Now(); virtual.Sleep(ctx, 7*second); {
		err := r.checkLatest()
		if err == nil || len(r.c.Running()) < r.nodes {
			good = time.Now()
		}
		silent := r.history.silentNodes(r.nodes, time.Now().Add(-20*second))
		if time.Since(good) > patience && len(silent) > 0 {
			r.violated("silent failure", "nodes %v do not warn, but for %v: %v", silent, time.Since(good), err)
		}
	}
}

// checkLatest returns an error if the latest moment is stale or cannot be restored.
func (r *archiveRun) checkLatest() error {
	h := &r.history
	got, err := r.restore(time.Time{})
	if err != nil {
		return err
	}
	isHeld := func(at time.Time) bool {
		least, _ := h.bounds(at)
		return least <= got.number
	}
	if !slices.ContainsFunc(h.trueTimes(got.shown, 10*second), isHeld) {
		r.violated("overstated latest", "it names %v, but ends with write %d", got.shown, got.number)
	}
	if !isHeld(time.Now().Add(-30 * second)) {
		return fmt.Errorf("the latest moment is stale: it ends with write %d", got.number)
	}
	return nil
}

// watchDescriptions expects no report of corruption from a store that has lost nothing.
func (r *archiveRun) watchDescriptions(ctx context.Context) {
	for !r.store.isDirectory() && virtual.Sleep(ctx, second) {
		timelines, _ := archive.Describe(ctx, remoteBucket{store: r.store}) // watchLatest reports an empty store
		for _, t := range timelines {
			if t.Damage != nil && r.history.lostAt().IsZero() && ctx.Err() == nil {
				r.violated("false corruption", "%v", t.Damage)
			}
		}
	}
}
