//go:build system

package scale

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	"github.com/copycat-replication/copycat/structures/kv"
)

// The tests here use the other features on a replica that has skipped snapshots.

var tableID = copycat.NamedID("table0")

// withAndWithoutShared runs a test for a far site that has no snapshot at all, and for one that has an older snapshot.
func withAndWithoutShared(t *testing.T, test func(t *testing.T, shared bool)) {
	long.Only(t)
	t.Run("only the log", func(t *testing.T) { test(t, false) })
	t.Run("an older snapshot", func(t *testing.T) { test(t, true) })
}

// awaitSameSnapshot waits until the voters of all sites hold one snapshot of at least so many commits.
func (w wan) awaitSameSnapshot(commits uint64) {
	w.t.Helper()
	w.await(30*time.Second, "all sites hold the newest snapshot", func() bool {
		held := w.status(home).Snapshot
		return held >= commits && w.status(near).Snapshot == held && w.status(far).Snapshot == held
	})
}

// checkCompacts overwrites a table until a node has a newer snapshot, which it must have fetched without trouble.
func (w wan) checkCompacts(written table, node int) {
	w.t.Helper()
	before := w.status(node).Snapshot
	for rounds := 0; w.status(node).Snapshot == before; rounds++ {
		if rounds == 8 {
			w.t.Fatalf("node %d takes no snapshot: %+v", node, w.status(node))
		}
		w.write([]table{written}, overwriting, overwriting.slots)
	}
	w.checkNothingUnfetched()
}

// checkNothingUnfetched fails the test if a node reports a snapshot that it cannot get.
func (w wan) checkNothingUnfetched() {
	w.t.Helper()
	for _, p := range w.Running() {
		for _, c := range p.Node.Status().Conditions {
			if c.Kind == copycat.ConditionSnapshotNotFetched {
				w.t.Errorf("node %d reports %v", p.Index, c)
			}
		}
	}
}

// checkRestore restores a backup through the far site as another structure, and checks that copy in the near site.
func (s skipping) checkRestore(backup io.Reader) {
	s.t.Helper()
	_, err := copycat.RestoreStructure(s.t.Context(), s.Node(far), backup, copycat.NamedID("copy"), copycat.RestoreOptions{Structures: []copycat.ID{*tableID}})
	check(s.t, err)
	s.opener = func(ctx context.Context, cc copycat.CopyCat, _ string) (table, error) {
		return openMap(ctx, cc, "copy")
	}
	s.checkState(near)
}

func TestPromotionOfAStandbyThatSkipped(t *testing.T) {
	twoSites := func(i int, cfg *copycat.Config) {
		if i == near {
			cfg.DataCenter = "home"
		}
	}
	withAndWithoutShared(t, func(t *testing.T, shared bool) {
		simulateWAN(t, 1, continent, twoSites, func(w wan) {
			ctx := w.t.Context()
			check(w.t, copycat.SetPrimaryDataCenter(ctx, w.Node(home), "home"))
			s := w.writeUntilSkipped(openMap, shared)
			check(w.t, copycat.AwaitStandby(ctx, w.Node(home), tableID))
			w.Crash(home)
			w.Crash(near)
			time.Sleep(20 * time.Second)
			_, err := copycat.Promote(ctx, w.Node(far), copycat.PromoteOptions{})
			check(w.t, err)
			promoted := s.checkState(far)

			for _, old := range []int{home, near} {
				w.Config(old).AwaitOtherSite = time.Minute
				check(w.t, w.Start(old))
			}
			s.checkState(home)
			time.Sleep(15 * time.Second) // after which a failed fetch is a condition
			w.checkNothingUnfetched()
			w.checkCompacts(promoted, far)
		})
	})
}

func TestBackupOfAReplicaThatSkipped(t *testing.T) {
	withAndWithoutShared(t, func(t *testing.T, shared bool) {
		simulateSkipping(t, 1, shared, func(s skipping) {
			var backup bytes.Buffer
			heal := s.Isolate(home)
			_, err := copycat.Backup(s.t.Context(), s.Node(far), &backup, copycat.BackupOptions{})
			check(s.t, err)
			heal()
			s.t.Logf("the backup has %.1f times the state's size", float64(backup.Len())/stateBytes)
			time.Sleep(15 * time.Second)
			s.checkRestore(bytes.NewReader(backup.Bytes()))

			_, err = s.tables[0].(mapTable).Put(s.t.Context(), "last", noise(100))
			check(s.t, err)
			_, err = copycat.ReplaceStructure(s.t.Context(), s.Node(far), &backup, tableID, copycat.RestoreOptions{})
			check(s.t, err)
			time.Sleep(15 * time.Second)
			s.checkNothingUnfetched()
			s.checkCompacts(s.checkState(home), near)
		})
	})
}

func TestArchiveOfAReplicaThatSkipped(t *testing.T) {
	withAndWithoutShared(t, func(t *testing.T, shared bool) {
		simulateSkipping(t, 1, shared, func(s skipping) {
			store := new(memstore.Store)
			ctx, stop := context.WithCancel(s.t.Context())
			defer stop()
			var archiver errgroup.Group
			archiver.Go(func() error { return archive.Run(ctx, s.Node(far), store, archive.Options{}) })
			time.Sleep(15 * time.Second)
			first := time.Now()
			if s.status(far).Snapshot == s.status(home).Snapshot {
				s.t.Fatal("the archiver's replica skips no snapshot")
			}

			time.Sleep(5 * time.Second)
			_, err := s.tables[0].(mapTable).Put(ctx, "last", noise(100))
			check(s.t, err)
			s.checkCompacts(s.tables[0], far)
			time.Sleep(10 * time.Second)
			stop()
			if err := archiver.Wait(); !errors.Is(err, context.Canceled) {
				s.t.Fatal(err)
			}

			newest, err := archive.Open(s.t.Context(), store, archive.Point{})
			check(s.t, err)
			_, err = copycat.VerifyBackup(s.t.Context(), newest, copycat.RestoreOptions{})
			check(s.t, errors.Join(err, newest.Close()))
			earlier, err := archive.Open(s.t.Context(), store, archive.Point{Time: first})
			check(s.t, err)
			s.checkRestore(earlier)
			check(s.t, earlier.Close())
		})
	})
}

func TestKeyRotationEndsSkipping(t *testing.T) {
	long.Only(t)
	openWith := func(ring *copycat.Keyring) opener {
		return func(ctx context.Context, cc copycat.CopyCat, name string) (table, error) {
			encrypted, err := copycat.Encrypted(cc, ring)
			if err != nil {
				return nil, err
			}
			return openMap(ctx, encrypted, name)
		}
	}
	simulateWAN(t, 1, continent, nil, func(w wan) {
		ring, err := copycat.NewKeyring(1, noise(32))
		check(w.t, err)
		s := w.writeUntilSkipped(openWith(ring), false)
		secret := noise(32)
		check(w.t, errors.Join(ring.Add(2, secret), ring.Use(2)))
		w.await(time.Minute, "no replica needs the old key", func() bool { return w.status(far).Key == 2 && len(w.status(far).OldKeys) == 0 })
		w.awaitSameSnapshot(w.status(home).Commits)

		onlyNew, err := copycat.NewKeyring(2, secret)
		check(w.t, err)
		s.opener = openWith(onlyNew)
		w.Crash(home)
		s.checkState(far)
	})
}

func TestRecreationAfterSkipping(t *testing.T) {
	simulateSkipping(t, 1, true, func(s skipping) {
		check(s.t, s.Node(far).DeleteDataStructure(s.t.Context(), tableID))
		s.await(time.Minute, "the replicas are removed", func() bool {
			return !slices.ContainsFunc([]int{home, near, far}, func(node int) bool {
				_, held := s.Node(node).DataStructureStatus(tableID)
				return held
			})
		})
		check(s.t, s.Node(home).CreateDataStructure(s.t.Context(), tableID))
		again := s.open(far, 1, openMap)[0].(mapTable)
		if _, err := again.Get(s.t.Context(), "last"); !errors.Is(err, kv.ErrNotFound) {
			s.t.Fatalf("a key of the deleted map: %v", err)
		}
		check(s.t, again.Close(s.t.Context()))
		s.writeUntilSkipped(openMap, false).checkState(far)
	})
}

func TestRequestedSnapshotIsNotSkipped(t *testing.T) {
	simulateSkipping(t, 1, false, func(s skipping) {
		leader, err := node.Of(s.Node(home))
		check(s.t, err)
		leader.Host().RequestSnapshots()
		s.awaitSameSnapshot(s.status(home).Commits)
	})
}

// blob is a state machine of a constant size, whose digest is whatever the test says.
type blob struct{ digest byte }

func (blob) Apply(uint64, [][]byte) []any { return nil }
func (b blob) StateDigest() []byte        { return []byte{b.digest} }
func (blob) StateSize() int64             { return stateBytes }

func (blob) Capture() (func(io.Writer) error, error) {
	return func(w io.Writer) error {
		_, err := w.Write(noise(stateBytes))
		return err
	}, nil
}

func (blob) Restore(from io.Reader) error {
	_, err := io.Copy(io.Discard, from)
	return err
}

func TestSnapshotIsNotSkippedDuringADispute(t *testing.T) {
	long.Only(t)
	for _, third := range []blob{{1}, {2}} {
		disputed := third.digest != 1
		t.Run(fmt.Sprint("disputed=", disputed), func(t *testing.T) {
			simulateWAN(t, 1, continent, nil, func(w wan) {
				var subs []*copycat.Subscription
				for _, machine := range []blob{{1}, {1}, third} {
					sub, err := w.Node(home).Subscribe(tableID, machine)
					check(w.t, err)
					subs = append(subs, sub)
				}
				for range 2 * overwriting.slots { // enough for the first snapshot, and too little for a shared one
					_, err := subs[0].Propose(w.t.Context(), noise(overwriting.size))
					check(w.t, err)
					time.Sleep(2 * time.Second)
				}
				time.Sleep(20 * time.Second)
				if taken := w.status(far).Snapshot > 0; taken != disputed || w.status(home).Snapshot == 0 {
					w.t.Errorf("the far site holds snapshot %d, and the producer %d", w.status(far).Snapshot, w.status(home).Snapshot)
				}
			})
		})
	}
}

func TestSkippingKeepsDisksBounded(t *testing.T) {
	long.Only(t)
	const size, overwrites = 8 << 20, 12
	const bound = 7*size + 32<<20 // the second term is for the log's segments, whose size does not depend on the state
	l := load{period: 400 * time.Millisecond, size: 256 << 10, slots: size / (256 << 10)}
	simulateWAN(t, 1, continent, nil, func(w wan) {
		tables := w.open(home, 1, openMap)
		check(w.t, tables[0].(mapTable).SetHistory(w.t.Context(), 1, 1))
		var peaks [sites]int64
		skipped := false
		for i := range overwrites * l.slots {
			check(w.t, tables[0].put(w.t.Context(), byte(i%l.slots), noise(l.size)))
			time.Sleep(l.period)
			for node := range peaks {
				peaks[node] = max(peaks[node], w.Disk(node).Used())
			}
			if i%l.slots == 0 {
				time.Sleep(5 * time.Second)
				skipped = skipped || w.status(far).Snapshot < w.status(home).Snapshot
			}
		}
		w.t.Logf("peaks: %.1f times the state at the producer, %.1f at the far site", float64(peaks[home])/size, float64(peaks[far])/size)
		if !skipped || slices.Max(peaks[:]) > bound {
			w.t.Errorf("skipped a snapshot: %t; the disks have held %d bytes, want at most %d", skipped, peaks, bound)
		}
	})
}
