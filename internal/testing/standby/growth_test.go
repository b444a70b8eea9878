//go:build system

package standby

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
	"github.com/copycat-replication/copycat/structures/sharded"
)

const storeKeys = 200

// fillStore returns a store of two shards whose keys the standby has. The values do not compress.
func (s *sites) fillStore() *sharded.Store[[]byte] {
	store := s.openStore(0)
	for k := range storeKeys {
		value := make([]byte, 3000)
		_, _ = rand.Read(value) // it never fails
		_, err := store.Put(s.within(time.Minute), fmt.Sprint("k", k), value)
		s.must(err)
	}
	s.must(s.await(0, "store", time.Minute))
	return store
}

func (s *sites) openStore(i int) *sharded.Store[[]byte] {
	s.t.Helper()
	store, err := sharded.Open[[]byte](s.within(2*time.Minute), s.Node(i), "store", sharded.WithShards(2))
	s.must(err)
	return store
}

func (s *sites) losePrimary() {
	s.CutWhere("the primary site", s.across)
	for i := range s.Len() {
		if s.layout[i] == 'a' {
			s.Crash(i)
		}
	}
	time.Sleep(3 * time.Second)
}

// takeOver loses the primary site, and promotes the last node's.
func (s *sites) takeOver() {
	s.t.Helper()
	s.losePrimary()
	_, err := copycat.Promote(s.within(2*time.Minute), s.Node(s.Len()-1), copycat.PromoteOptions{})
	s.must(err)
}

func (s *sites) count(store *sharded.Store[[]byte]) (keys int, _ error) {
	for q := (sharded.Query{Limit: 1000}); ; {
		page, err := store.List(s.within(time.Minute), q)
		keys, q.After = keys+len(page.Entries), page.Next
		if q.After == "" {
			return keys, err
		}
	}
}

// The source's release used to reach the standby before the destination's chunks.
func TestPromotionWhileAStoreGrows(t *testing.T) {
	long.Only(t)
	for _, after := range []time.Duration{20, 60, 90, 120, 300, 700, 1500, 3000} {
		t.Run(fmt.Sprint(after*time.Millisecond), func(t *testing.T) {
			runSites(t, "aab", func(s *sites) {
				store := s.fillStore()
				s.Degrade("the link", memnet.Quality{Rate: 150 << 10}, s.across)
				growing, stop := context.WithCancel(s.t.Context())
				var grower sync.WaitGroup
				grower.Go(func() { _ = store.Grow(growing, 4) }) // its node crashes
				time.Sleep(after * time.Millisecond)
				s.takeOver()
				stop()
				grower.Wait()

				store = s.openStore(2)
				if keys, err := s.count(store); keys != storeKeys || err != nil {
					s.t.Fatalf("%d of %d keys: %v", keys, storeKeys, err)
				}
				s.must(store.Grow(s.within(time.Minute), 4))
				if keys, err := s.count(store); keys != storeKeys || err != nil {
					s.t.Errorf("after growing, %d of %d keys: %v", keys, storeKeys, err)
				}
			})
		})
	}
}

func TestStoreGrowsWhileTheStandbyIsAway(t *testing.T) {
	long.Only(t)
	runSites(t, "aab", func(s *sites) {
		store := s.fillStore()
		watcher, err := store.Watch(s.within(time.Minute), "", "")
		s.must(err)
		cursor := watcher.Cursor()
		watcher.Close()
		s.CutWhere("the link", s.across)
		s.must(store.Grow(s.within(time.Minute), 4))
		s.takeOver()

		store = s.openStore(2)
		if keys, err := s.count(store); keys != storeKeys || err != nil {
			s.t.Errorf("%d of %d keys: %v", keys, storeKeys, err)
		}
		if _, err := store.Watch(s.within(time.Minute), "", cursor); errors.Is(err, sharded.ErrBadCursor) {
			t.Errorf("the cursor has not survived the audit: %v", err)
		}
	})
}

// The sources' small logs catch up long before the new shard's.
func TestLossOfKeysThatMovedWithoutTheStandbyIsReported(t *testing.T) {
	long.Only(t)
	runSites(t, "aab", func(s *sites) {
		store := s.fillStore()
		heal := s.CutWhere("the link", s.across)
		s.must(store.Grow(s.within(time.Minute), 3))
		source := copycat.NamedID("store/shard/0")
		grown, _ := s.Node(0).DataStructureStatus(source)
		s.Degrade("the link", memnet.Quality{Rate: 20 << 10}, s.across)
		heal()
		s.until("a source has caught up", time.Minute, func() bool {
			commits, _ := s.standbyCopy(source)
			return commits >= grown.Commits
		})
		s.losePrimary()
		ctx := s.within(5 * time.Minute)
		plan, err := copycat.Promote(ctx, s.Node(2), copycat.PromoteOptions{Force: true})
		s.must(err)
		time.Sleep(time.Minute) // the empty replica reports no_quorum
		for _, lost := range plan.Structures {
			if lost.Action == copycat.PromotionNoCopy { // copycat forget
				r, err := s.inner(2).Catalog().Record(ctx, lost.ID)
				s.must(errors.Join(err, s.inner(2).Catalog().GiveUpLost(ctx, lost.ID, r.Incarnation.Birth)))
			}
		}
		if keys, err := s.count(s.openStore(2)); keys == 0 || keys == storeKeys || !errors.Is(err, sharded.ErrInconsistent) {
			s.t.Errorf("%d of %d keys: %v", keys, storeKeys, err)
		}
	})
}

func TestStorePromotionAfterALongPartition(t *testing.T) {
	long.Only(t)
	for _, after := range []time.Duration{0, time.Second, 4 * time.Second} {
		t.Run(fmt.Sprint(after), func(t *testing.T) {
			runSites(t, "aaabb", func(s *sites) {
				m := s.open("orders")
				s.must(s.await(0, "orders", time.Minute))
				heal := s.CutWhere("the link", s.across)
				s.put(m, 1)
				time.Sleep(2 * time.Minute)
				heal()
				s.until("the sites meet", 2*time.Minute, func() bool { return len(s.inner(0).Peers().Live()) > 2 })
				time.Sleep(after)
				s.takeOver()
				s.put(s.openOn(4, "orders"), 1)
			})
		})
	}
}
