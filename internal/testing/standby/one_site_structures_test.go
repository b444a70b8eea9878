//go:build system

package standby_test

import (
	"fmt"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/kv"
)

// A group's only voter commits without messages, so the freeze does not stop it.
func TestPromotionOfThePrimaryBesideBusySingleVoters(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		maps := make([]*kv.Map[int], 6)
		for i := range maps {
			maps[i] = s.open(i%2, fmt.Sprint("m", i), kv.WithPlacement(copycat.WithVoters(1)))
			s.open(1-i%2, fmt.Sprint("m", i))
		}
		s.settle()
		s.loseB()
		s.SlowDisk(0, 5*time.Millisecond)
		s.SlowDisk(1, 5*time.Millisecond)
		ctx := s.within(silenceTime + 6*time.Second)
		promoted := make(chan error, 1)
		go func() {
			_, err := copycat.Promote(ctx, s.Node(0), copycat.PromoteOptions{})
			promoted <- err
		}()
		time.Sleep(silenceTime - 100*time.Millisecond)
		acknowledged := make([]int, len(maps))
		var writers sync.WaitGroup
		for i, m := range maps {
			writers.Go(func() {
				for ; ; acknowledged[i]++ {
					if _, err := m.Put(ctx, "count", acknowledged[i]+1); err != nil {
						return
					}
				}
			})
		}
		writers.Wait()
		s.ok(<-promoted)
		for i, n := range acknowledged {
			got, err := s.open(0, fmt.Sprint("m", i)).Get(s.within(time.Minute), "count")
			if got.Value < n || n == 0 {
				t.Errorf("%d writes to m%d were acknowledged, and %d have survived: %v", n, i, got.Value, err)
			}
		}
	})
}

// No replica of such a structure is left, so the promoted catalog must not keep its record.
func TestDeletionOfAPinnedStructureOutlastsAPromotion(t *testing.T) {
	twoSites(t, 2, func(t *testing.T, s sites) {
		pin := kv.WithPlacement(copycat.WithPinnedDataCenters("a"))
		for _, name := range []string{"deleted", "recreated"} {
			s.put(s.open(0, name, pin), "k", 1)
		}
		s.settle()
		s.cut()
		for _, name := range []string{"deleted", "recreated"} {
			s.ok(s.Node(0).DeleteDataStructure(s.within(time.Minute), copycat.NamedID(name)))
		}
		s.ok(s.Node(0).CreateDataStructure(s.within(time.Minute), copycat.NamedID("recreated"), copycat.WithPinnedDataCenters("a")))
		s.put(s.open(0, "recreated", pin), "k", 2)
		time.Sleep(30 * time.Second)
		s.loseA()
		s.promote(2, copycat.PromoteOptions{})
		s.Heal()
		s.startAll(0, 1)
		s.settle()
		s.expect(1, "recreated", "k", 2, pin)
		_, err := copycat.Backup(s.within(time.Minute), s.Node(0), io.Discard, copycat.BackupOptions{})
		s.ok(err)
		s.ok(s.Node(0).CreateDataStructure(s.within(time.Minute), copycat.NamedID("deleted"), copycat.WithPinnedDataCenters("a")))
		s.expect(0, "deleted", "k", 0, pin)
	})
}
