package kvstate

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

// A watcher that lags by a few revisions finds every event in the history or the spill, whatever their sizes.
func TestSpillAgainstModel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit, lag = 64, 2
		h, random := &NewMachine().History, rand.New(rand.NewPCG(1, 2))
		h.MaxEvents = limit
		var all []Event
		commit := func(events int) {
			revision := uint64(1)
			if len(all) > 0 {
				revision += all[len(all)-1].Revision
			}
			for range events {
				h.add(Event{Revision: revision, Key: strconv.Itoa(len(all))})
				all = append(all, h.Events[len(h.Events)-1])
			}
			h.Trim()
		}
		commit(10 * limit)
		commit(1)
		if len(h.Spill.runs) > 0 {
			t.Fatal("a spill without a watcher")
		}
		h.Spill.Want()
		seen := len(all)
		for range 500 {
			for range 1 + random.IntN(lag) {
				commit(1 + random.IntN([]int{3, limit, 10 * limit}[random.IntN(3)]))
			}
			for seen < len(all) {
				next := all[seen].Revision
				got := From(h.Events, next)
				if behind := len(all) - len(h.Events) - seen; behind > 0 {
					if got = h.Spill.Since(next); !slices.Equal(got, h.Spilled(uint64(behind))) {
						t.Fatalf("revision %d is found differently by number", next)
					}
				}
				if len(got) == 0 || !slices.Equal(got, all[seen:seen+len(got)]) {
					t.Fatalf("revision %d: got %v", next, got)
				}
				seen += len(got)
			}
		}

		for range 2 * maxSpill {
			commit(10 * limit)
		}
		if len(h.Spill.runs) != maxSpill || len(h.Spill.Since(all[seen].Revision)) > 0 {
			t.Errorf("%d runs are kept for a stalled watcher", len(h.Spill.runs))
		}
		time.Sleep(spillTime + time.Second)
		if h.Spill.find(func(run) bool { return false }).events != nil {
			t.Error("an unused spill is kept")
		}
	})
}
