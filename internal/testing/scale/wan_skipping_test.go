//go:build system

package scale

import (
	"bytes"
	"errors"
	"path"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
)

// skipping is a map that is written in the first site, whose newest snapshot the other sites have skipped.
type skipping struct {
	wan
	opener opener
	tables []table
	last   []byte // the value of key "last"
}

// simulateSkipping runs a test in three sites after writeUntilSkipped.
func simulateSkipping(t *testing.T, perSite int, shared bool, test func(skipping)) {
	long.Only(t)
	simulateWAN(t, perSite, continent, nil, func(w wan) { test(w.writeUntilSkipped(openMap, shared)) })
}

// writeUntilSkipped writes until the far site holds a snapshot if shared is set, and then until it has skipped one.
// Only the first node subscribes.
func (w wan) writeUntilSkipped(open opener, shared bool) skipping {
	w.t.Helper()
	s := skipping{wan: w, opener: open, tables: w.open(home, 1, open), last: noise(100)}
	check(w.t, s.tables[0].(mapTable).SetHistory(w.t.Context(), 1, 1)) // or the state would grow with the log
	for rounds := 0; w.status(home).Snapshot <= w.status(far).Snapshot || shared && w.status(far).Snapshot == 0; rounds++ {
		if rounds == 20 {
			w.t.Fatal("the far site skips no snapshot")
		}
		w.write(s.tables, overwriting, overwriting.slots)
		time.Sleep(5 * time.Second)
	}
	_, err := s.tables[0].(mapTable).Put(w.t.Context(), "last", s.last)
	check(w.t, err)
	w.await(time.Minute, "the group quiesces", func() bool { return w.status(home).Quiet && w.status(far).Quiet })
	return s
}

// checkState opens the map anew on a node, and checks that it is whole.
func (s skipping) checkState(node int) table {
	s.t.Helper()
	m := s.open(node, 1, s.opener)[0].(mapTable)
	last, err := m.Get(s.t.Context(), "last")
	check(s.t, err)
	keys := 0
	for _, err := range m.Keys(s.t.Context(), kv.Span{}) {
		check(s.t, err)
		keys++
	}
	if keys != overwriting.slots+1 || !bytes.Equal(last.Value, s.last) {
		s.t.Fatalf("node %d has %d keys, and the last value %x instead of %x", node, keys, last.Value, s.last)
	}
	return m
}

// snapshotFile returns the largest snapshot file of a node, which is the map's.
func (s skipping) snapshotFile(node int) (name string, size int64) {
	s.t.Helper()
	const root = "/copycat/snapshots"
	disk := s.Disk(node)
	dirs, err := disk.List(root)
	check(s.t, err)
	for _, dir := range dirs {
		files, _ := disk.List(path.Join(root, dir)) // fails for a file
		for _, file := range files {
			f, err := disk.Open(path.Join(root, dir, file))
			check(s.t, err)
			n, err := f.Size()
			check(s.t, errors.Join(err, f.Close()))
			if n > size {
				name, size = path.Join(root, dir, file), n
			}
		}
	}
	if size < stateBytes {
		s.t.Fatalf("node %d has no snapshot of the map", node)
	}
	return name, size
}

func (s skipping) loseSnapshot(node int) {
	s.t.Helper()
	name, _ := s.snapshotFile(node)
	check(s.t, s.Disk(node).RemoveAll(path.Dir(name)))
}

func TestSkippingSitesOutliveTheProducer(t *testing.T) {
	simulateSkipping(t, 2, true, func(s skipping) {
		s.Wipe(home)
		s.Wipe(home + sites)
		before := s.status(far).Snapshot
		tables := []table{s.checkState(near + sites)}
		s.write(tables, overwriting, 12*overwriting.slots)
		s.await(time.Minute, "the far site compacts its log", func() bool { return s.status(far).Snapshot > before })
		s.checkState(far + sites)
	})
}

// Nobody else has the file. The replica must repair itself with the same vote, because the group has no quorum without it.
func TestSoleHolderFallsBackToAnOlderSnapshot(t *testing.T) {
	for name, c := range map[string]struct{ shared, restart bool }{
		"running": {true, false}, "restarted": {true, true}, "no older snapshot": {false, true},
	} {
		t.Run(name, func(t *testing.T) {
			simulateSkipping(t, 1, c.shared, func(s skipping) {
				check(s.t, s.tables[0].(mapTable).Close(s.t.Context()))
				lost := s.status(home).Snapshot
				s.Crash(near)
				if c.restart {
					s.Stop(home)
				}
				s.loseSnapshot(home)
				if c.restart {
					check(s.t, s.Start(home))
				}
				s.await(2*time.Minute, "the replica runs without the lost snapshot", func() bool {
					st, ok := s.Node(home).DataStructureStatus(copycat.NamedID("table0"))
					return ok && st.Snapshot < lost && st.Commits == s.status(far).Commits
				})
				s.write([]table{s.checkState(home)}, overwriting, 1)
			})
		})
	}
}

func TestSkippingReplicaRepairsItsSnapshot(t *testing.T) {
	simulateSkipping(t, 1, true, func(s skipping) {
		s.Crash(near) // the only other holder
		s.loseSnapshot(far)
		s.await(30*time.Second, "the far site takes the newest snapshot", func() bool { return s.status(far).Snapshot == s.status(home).Snapshot })
		s.checkState(far)
	})
}

func TestQuiescedReplicaStopsSkippingWhenSpaceRunsLow(t *testing.T) {
	simulateSkipping(t, 1, true, func(s skipping) {
		term := s.status(home).Term
		for free := int64(400 << 20); s.status(far).Snapshot < s.status(home).Snapshot; free -= 4 << 20 { // as another program would
			if err := s.Node(far).Status().Storage; err != nil || free <= 0 {
				s.t.Fatalf("the replica still skips the snapshot with %d bytes free: %v", free, err)
			}
			s.FillDisk(far, free)
			time.Sleep(300 * time.Millisecond)
		}
		s.await(time.Minute, "the group quiesces again", func() bool { return s.status(home).Quiet && s.status(far).Quiet })
		if s.status(near).Snapshot == s.status(home).Snapshot || s.status(home).Term != term {
			s.t.Errorf("the near site has fetched too, or there was an election: %+v", s.status(near))
		}
	})
}

func TestPodsBringASkippedSnapshotAcrossOnce(t *testing.T) {
	for name, leader := range map[string]int{"the leader has it": home, "the leader has skipped it": near} {
		t.Run(name, func(t *testing.T) {
			simulateSkipping(t, 5, true, func(s skipping) {
				check(s.t, s.Node(home).AlterDataStructure(s.t.Context(), copycat.NamedID("table0"), copycat.WithPreferredDataCenter(s.Config(leader).DataCenter)))
				s.await(2*time.Minute, "the preferred site leads", func() bool { return s.leads(leader) == 1 })
				_, size := s.snapshotFile(home)
				before := s.crossed()
				var pods errgroup.Group
				for pod := sites; pod < s.Len(); pod++ {
					if pod%sites != near {
						pods.Go(func() error { _, err := openMap(s.t.Context(), s.Node(pod), "table0"); return err })
					}
				}
				check(s.t, pods.Wait())
				if copies := (s.crossed() - before) / float64(size); copies > 1.3 {
					s.t.Errorf("eight pods in two sites have moved the state %.1f times", copies)
				}
				s.checkState(far + sites)
			})
		})
	}
}
