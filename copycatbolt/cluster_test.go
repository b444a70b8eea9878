package copycatbolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func transactionOf(t *testing.T, db *testDB) (id int) {
	check(t, db.View(t.Context(), copycat.Linearizable, func(tx *bolt.Tx) error {
		id = tx.ID()
		return nil
	}))
	return id
}

func TestConcurrentCallersGetTheirOwnOutcomes(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		dbs, _ := openOnAll(t, c, 3)
		const callers = 90
		before := transactionOf(t, dbs[0])
		var calling sync.WaitGroup
		var sequences sync.Map
		for i := range callers {
			calling.Go(func() {
				o := op{Key: fmt.Sprint(i), Value: "v", Then: []string{"", "reject", "", "panic", ""}[i%5]}
				r, err := dbs[i%3].Propose(t.Context(), o)
				if errors.Is(err, ErrRejected) != (o.Then != "") || errors.Is(err, errRefused) != (o.Then == "reject") {
					t.Errorf("%+v: %v", o, err)
				}
				if err != nil {
					return
				}
				if _, taken := sequences.LoadOrStore(r.Sequence, i); taken {
					t.Errorf("two callers got the number %d", r.Sequence)
				}
			})
		}
		calling.Wait()
		content := contentOf(t, dbs[0], copycat.Linearizable)
		if !strings.HasPrefix(content, "items#54{") || strings.Count(content, "=") != 54 {
			t.Errorf("the database has %s", content)
		}
		wantContent(t, content, dbs...)
		if transactions := transactionOf(t, dbs[0]) - before; transactions > callers/3 {
			t.Errorf("%d concurrent changes took %d transactions", callers, transactions)
		}
		_, err := dbs[0].Propose(t.Context(), op{Key: "\xff"})
		wantError(t, err, copycat.ErrCodec)
	})
}

func TestReadLevelsAndAStartWithoutAQuorum(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		dbs, paths := openOnAll(t, c, 3)
		propose(t, dbs[0], "a", "1")
		if got := contentOf(t, dbs[2], copycat.AtLeast(dbs[0].Position())); got != "items#1{a=1}" {
			t.Errorf("a read at the writer's position sees %q", got)
		}
		c.Isolate(2)
		propose(t, dbs[0], "a", "2")
		for _, level := range []copycat.ReadLevel{copycat.Linearizable, copycat.BoundedStaleness(time.Second), copycat.AtLeast(dbs[0].Position())} {
			wantError(t, dbs[2].View(within(t, 5*time.Second), level, func(*bolt.Tx) error { return nil }), context.DeadlineExceeded)
		}

		c.Stop(2)
		check(t, dbs[2].Close(t.Context()))
		stale, err := Open(copycat.AllowStale(t.Context()), c.Start(2), testName, paths[2], applyOp)
		check(t, err)
		if got := contentOf(t, stale, copycat.LocalRead); got != "items#1{a=1}" {
			t.Errorf("a local read sees %q", got)
		}
		c.Heal()
		wantContent(t, "items#2{a=12}", stale)
		check(t, stale.Close(t.Context()))
	})
}

func TestRestartResumesAndALateCopyLoadsASnapshot(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		dbs, paths := openOnAll(t, c, 2)
		propose(t, dbs[1], "a", "1")
		before, err := os.Stat(paths[1])
		check(t, err)
		c.Crash(1)
		check(t, dbs[1].Close(t.Context()))
		propose(t, dbs[0], "a", "2")
		dbs[1] = mustOpen(t, c.Start(1), paths[1])
		wantContent(t, "items#2{a=12}", dbs...)
		if after, err := os.Stat(paths[1]); err != nil || !os.SameFile(before, after) {
			t.Errorf("the restart has replaced the file: %v", err)
		}

		check(t, dbs[1].Close(t.Context()))
		propose(t, dbs[0], "a", "3")
		check(t, copycat.TakeSnapshot(t.Context(), c.Node(0), testID))
		propose(t, dbs[0], "a", "4")
		wantContent(t, "items#4{a=1234}", mustOpen(t, c.Node(1), paths[1]), mustOpen(t, c.Node(2), tempPath(t)))
		if exists(paths[1] + replacedSuffix) {
			t.Error("a file that was only behind was kept")
		}
	})
}

func TestCrashBetweenRestoreAndItsPosition(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		dbs, paths := openOnAll(t, c, 1)
		_, err := dbs[0].Propose(t.Context(), op{Key: "a", Value: "1", Pad: 1 << 20})
		check(t, err)
		snapshot := newMachine(dbs[0].replica, dbs[0].Position(), nil).snapshot(t)
		check(t, dbs[0].Close(t.Context()))

		m := loneMachine(t, paths[0])
		m.owner = dbs[0].replica.owner
		check(t, errors.Join(m.Restore(bytes.NewReader(snapshot)), m.store.close(t.Context())))
		wantContent(t, "items#1{a=1}", mustOpen(t, c.Node(0), paths[0]))
	})
}

// limitedDisk fails the commits that enlarge the file while full is set.
func limitedDisk(full *atomic.Bool) Apply[op, opResult] {
	return func(tx *Tx, o op, c copycat.Commit) (opResult, error) {
		db := tx.overlay.root.stored.Tx().DB()
		if db.MaxSize = 0; full.Load() {
			db.MaxSize = 1
		}
		return applyOp(tx, o, c)
	}
}

func TestBriefWriteFailureIsRetried(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		var full atomic.Bool
		db := openWith(t, c.Node(0), tempPath(t), limitedDisk(&full))
		full.Store(true)
		time.AfterFunc(500*time.Millisecond, func() { full.Store(false) })
		r, err := db.Propose(t.Context(), op{Key: "a", Value: "1", Pad: 100_000})
		if err != nil || r.Sequence != 1 || full.Load() {
			t.Fatalf("Propose has returned %+v and %v, and the disk is full: %t", r, err, full.Load())
		}
		wantContent(t, "items#1{a=1}", db)
	})
}

func TestLastingWriteFailureIsReportedAndOutlived(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		var full atomic.Bool
		healthy, db := mustOpen(t, c.Node(0), tempPath(t)), openWith(t, c.Node(1), tempPath(t), limitedDisk(&full))
		propose(t, db, "a", "1")
		full.Store(true)
		_, err := db.Propose(t.Context(), op{Key: "a", Value: "2", Pad: 100_000})
		if !errors.Is(err, copycat.ErrNoResult) || errors.Is(err, ErrRejected) {
			t.Fatalf("Propose has returned %v", err)
		}
		propose(t, healthy, "b", "3")
		await(t, "the condition", func() bool { return hasCondition(c.Node(1), copycat.ConditionDatabaseFailed) })
		wantError(t, db.View(within(t, 10*time.Second), copycat.Linearizable, func(*bolt.Tx) error { return nil }), bolterrors.ErrMaxSizeReached)
		if got := contentOf(t, db, copycat.LocalRead); got != "items#1{a=1}" {
			t.Errorf("a local read sees %q", got)
		}

		full.Store(false)
		propose(t, db, "c", "4")
		wantContent(t, "items#4{a=12 b=3 c=4}", healthy, db)
		await(t, "the end of the condition", func() bool { return !hasCondition(c.Node(1), copycat.ConditionDatabaseFailed) })
	})
}

func TestBacklogTakesOneTransaction(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		writer, path := mustOpen(t, c.Node(0), tempPath(t)), tempPath(t)
		db := mustOpen(t, c.Node(0), path)
		propose(t, db, "a", "")
		check(t, db.Close(t.Context())) // its last round of digests stores a position
		closed := loneMachine(t, path).store
		_, before := inspectFile(t, closed)
		check(t, closed.close(t.Context()))
		for range 20 {
			propose(t, writer, "a", "1")
		}
		db = mustOpen(t, c.Node(0), path)
		wantContent(t, "items#21{a="+strings.Repeat("1", 20)+"}", db)
		if transactions := transactionOf(t, db) - before; transactions != 1 {
			t.Errorf("20 entries took %d transactions", transactions)
		}
	})
}

func TestFullDisksOfCopyCat(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		dbs, _ := openOnAll(t, c, 3)
		propose(t, dbs[0], "a", "1")
		for node := range dbs {
			c.FillDisk(node)
		}
		await(t, "a full disk", func() bool { return dbs[0].replica.subscription.Load().DiskFull() != nil })
		_, err := dbs[0].Propose(within(t, 5*time.Second), op{Key: "a", Value: "x"})
		wantError(t, err, copycat.ErrDiskFull, copycat.ErrNeverCommitted)
		wantContent(t, "items#1{a=1}", dbs...)
		for node := range dbs {
			c.FreeDisk(node)
		}
		propose(t, dbs[0], "a", "2")
		wantContent(t, "items#2{a=12}", dbs...)
	})
}

func TestOldVersionStopsBeforeAChangeThatItDoesNotKnow(t *testing.T) {
	type oldOp struct{ Key, Value string }
	applyOld := func(tx *Tx, o oldOp, c copycat.Commit) (opResult, error) {
		return applyOp(tx, op{Key: o.Key, Value: o.Value}, c)
	}
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		path := tempPath(t)
		newer, older := mustOpen(t, c.Node(0), tempPath(t)), openWith(t, c.Node(1), path, applyOld)
		propose(t, newer, "a", "1")
		_, err := newer.Propose(t.Context(), op{Key: "a", Value: "x", Then: "reject"})
		wantError(t, err, ErrRejected)
		propose(t, newer, "a", "2")

		err = older.View(within(t, 10*time.Second), copycat.Linearizable, func(*bolt.Tx) error { return nil })
		if !errors.Is(err, ErrUnknownChange) || !strings.Contains(err.Error(), `"Then"`) {
			t.Errorf("the error does not name the field: %v", err)
		}
		if got := contentOf(t, older, copycat.LocalRead); got != "items#1{a=1}" {
			t.Errorf("the old version has %q", got)
		}
		check(t, older.Close(t.Context()))
		wantContent(t, "items#2{a=12}", newer, mustOpen(t, c.Node(1), path))
	})
}

func TestOldVersionStaysStoppedAfterASnapshot(t *testing.T) {
	long.Medium(t)
	type oldOp struct{ Key, Value string }
	applyOld := func(tx *Tx, o oldOp, c copycat.Commit) (opResult, error) {
		return applyOp(tx, op{Key: o.Key, Value: o.Value}, c)
	}
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		path := tempPath(t)
		newer, older := mustOpen(t, c.Node(0), tempPath(t)), openWith(t, c.Node(1), path, applyOld)
		mustPropose(t, newer, op{Key: "a", Value: "1", Pad: 1})
		await(t, "the condition", func() bool { return hasCondition(c.Node(1), copycat.ConditionDatabaseFailed) })
		check(t, copycat.TakeSnapshot(t.Context(), c.Node(0), testID))
		time.Sleep(10 * time.Second)
		_, err := older.Propose(within(t, 10*time.Second), oldOp{Key: "b"})
		wantError(t, err, ErrUnknownChange)
		check(t, older.Close(t.Context()))

		_, err = Open(within(t, time.Minute), c.Node(1), testName, path, applyOld)
		if !errors.Is(err, ErrUnknownChange) || errors.Is(err, context.DeadlineExceeded) || plainContent(t, path) != "" {
			t.Errorf("after a restart, the old version has %q: %v", plainContent(t, path), err)
		}
		wantContent(t, "items#1{a=1}", newer, mustOpen(t, c.Node(1), path))
	})
}

func TestChangeHandlerReportsEachKeyAndEachReplacement(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		var reports []string
		handler := WithChangeHandler(func(c Changes) { reports = append(reports, fmt.Sprint(c)) })
		wantReports := func(want ...string) {
			t.Helper()
			if !slices.Equal(reports, want) {
				t.Errorf("the handler got %q, want %q", reports, want)
			}
			reports = nil
		}
		path := tempPath(t)
		other, db := mustOpen(t, c.Node(0), tempPath(t)), mustOpen(t, c.Node(1), path, handler)
		wantReports("{true []}")
		propose(t, db, "own", "1")
		wantReports("{false [{[] items} {[items] } {[items] own}]}")
		_, err := other.Propose(t.Context(), op{Key: "rejected", Then: "reject"})
		wantError(t, err, ErrRejected)
		propose(t, other, "other", "1")
		contentOf(t, db, copycat.Linearizable)
		check(t, db.Compact(t.Context()))
		wantReports("{false [{[items] } {[items] other}]}")

		check(t, db.Close(t.Context()))
		propose(t, other, "missed", "1")
		check(t, copycat.TakeSnapshot(t.Context(), c.Node(0), testID))
		mustOpen(t, c.Node(1), path, handler)
		wantReports("{true []}")
	})
}

func TestRestartInsideAnEntry(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		path := tempPath(t)
		writer := mustOpen(t, c.Node(0), tempPath(t))
		var last copycat.Position
		older := openWith(t, c.Node(0), path, func(tx *Tx, o op, c copycat.Commit) (opResult, error) {
			if sharesAnEntry := c.Position == last; sharesAnEntry {
				return opResult{}, ErrUnknownChange
			}
			last = c.Position
			return applyOp(tx, o, c)
		})
		propose(t, writer, "first", "1")
		for range 12 { // most share an entry
			data, err := writer.codec.encode(op{Key: "later", Value: "1"})
			check(t, errors.Join(err, writer.replica.subscription.Load().Send(t.Context(), data)))
		}
		await(t, "a stop inside an entry", func() bool { return errors.Is(older.replica.store.read(isAtWholeEntry), errInsideEntry) })
		check(t, older.Close(t.Context()))
		wantContent(t, "items#13{first=1 later=111111111111}", writer, mustOpen(t, c.Node(0), path))
	})
}

func isAtWholeEntry(tx *bolt.Tx) error {
	_, err := metaOfWholeEntry(tx)
	return err
}

func TestDivergedCopyIsFoundAndRepaired(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		dbs, _ := openOnAll(t, c, 2)
		path := tempPath(t)
		buggy := openWith(t, c.Node(2), path, func(tx *Tx, o op, c copycat.Commit) (opResult, error) {
			return applyOp(tx, op{Key: o.Key, Value: "wrong"}, c)
		})
		propose(t, dbs[0], "a", "1")
		check(t, copycat.TakeSnapshot(t.Context(), c.Node(0), testID))
		await(t, "the condition", func() bool { return hasCondition(c.Node(2), copycat.ConditionDiverged) })

		check(t, errors.Join(buggy.Close(t.Context()), os.Remove(path)))
		wantContent(t, "items#1{a=1}", mustOpen(t, c.Node(2), path))
	})
}

// The next version expects a bucket that its migration has not yet created.
func TestPanicInOneVersionIsFoundAsDivergence(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		old, path := openWith(t, c.Node(0), tempPath(t), putKey), tempPath(t)
		openWith(t, c.Node(1), tempPath(t), putKey)
		canary := openWith(t, c.Node(2), path, func(tx *Tx, key string, c copycat.Commit) (int, error) {
			_, err := putKey(tx, key, c)
			return 0, errors.Join(err, tx.Bucket([]byte("index")).Put([]byte(key), nil))
		})
		mustPropose(t, old, "confirmed")
		contentOf(t, canary, copycat.Linearizable)
		check(t, canary.Close(t.Context()))
		rolledBack := openWith(t, c.Node(2), path, putKey)
		await(t, "the condition", func() bool { return hasCondition(c.Node(2), copycat.ConditionDiverged) })
		check(t, errors.Join(rolledBack.Close(t.Context()), os.Remove(path)))
		wantContent(t, "items#0{confirmed=v}", openWith(t, c.Node(2), path, putKey))
	})
}

func TestUndoAndReCreation(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ctx := t.Context()
		dbs, paths := openOnAll(t, c, 3)
		propose(t, dbs[0], "good", "1")
		var backup bytes.Buffer
		_, err := copycat.Backup(ctx, c.Node(0), &backup, copycat.BackupOptions{})
		check(t, err)
		propose(t, dbs[2], "bad", "1")
		check(t, dbs[2].Close(ctx))

		_, err = copycat.ReplaceStructure(ctx, c.Node(0), &backup, testID, copycat.RestoreOptions{})
		check(t, err)
		propose(t, dbs[0], "later", "1")
		dbs[2] = mustOpen(t, c.Node(2), paths[2])
		wantContent(t, "items#2{good=1 later=1}", dbs...)
		if kept := plainContent(t, paths[2]+replacedSuffix); kept != "items#2{bad=1 good=1}" {
			t.Errorf("the replaced file has %q", kept)
		}

		check(t, dbs[2].Close(ctx))
		check(t, c.Node(0).DeleteDataStructure(ctx, testID))
		time.Sleep(time.Second)
		_, err = dbs[0].Propose(within(t, 10*time.Second), op{Key: "lost"})
		wantError(t, err, copycat.ErrDeleted)
		wantRefused(t, c.Node(2), paths[2], copycat.ErrDeleted, WithImport()) // the option does not bring deleted data back

		check(t, c.Node(0).CreateDataStructure(ctx, testID))
		wantContent(t, "", dbs[:2]...)
		propose(t, dbs[1], "new", "1")
		wantContent(t, "items#1{new=1}", dbs[0], dbs[1], mustOpen(t, c.Node(2), paths[2]))
	})
}

func TestKeyringCoversTheImportChangesAndBackups(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		ring, err := copycat.NewKeyring(1, bytes.Repeat([]byte{7}, 32))
		check(t, err)
		encrypted := func(node int) copycat.CopyCat {
			cc, err := copycat.Encrypted(c.Node(node), ring)
			check(t, err)
			return cc
		}
		db := mustOpen(t, encrypted(0), plainFile(t, op{Key: "a", Value: "imported-secret"}), WithImport())
		propose(t, db, "b", "proposed-secret")
		var backup bytes.Buffer
		_, err = copycat.Backup(t.Context(), c.Node(1), &backup, copycat.BackupOptions{})
		check(t, err)
		if bytes.Contains(backup.Bytes(), []byte("secret")) {
			t.Error("the backup has clear text")
		}
		wantError(t, tryOpen(t, c.Node(1), tempPath(t)), copycat.ErrKeyMissing)

		check(t, errors.Join(ring.Add(2, bytes.Repeat([]byte{8}, 32)), ring.Use(2)))
		propose(t, db, "c", "rotated")
		check(t, copycat.TakeSnapshot(t.Context(), c.Node(0), testID))
		wantContent(t, "items#3{a=imported-secret b=proposed-secret c=rotated}", db, mustOpen(t, encrypted(1), tempPath(t)))

		_, err = copycat.RestoreStructure(t.Context(), c.Node(2), &backup, copycat.NamedID("restored"), copycat.RestoreOptions{})
		check(t, err)
		restored, err := Open(t.Context(), encrypted(2), "restored", tempPath(t), applyOp)
		check(t, err)
		wantContent(t, "items#2{a=imported-secret b=proposed-secret}", restored)
		check(t, restored.Close(t.Context()))
	})
}

func TestPromotionReplacesTheFilesOfBothSites(t *testing.T) {
	long.Medium(t)
	sites := map[string]string{"dc1": "oslo", "dc2": "oslo", "dc3": "rome", "dc4": "rome"}
	copycattest.Simulate(t, 4, func(t *testing.T, c *copycattest.Simulation) {
		ctx := t.Context()
		check(t, copycat.SetPrimaryDataCenter(ctx, c.Node(0), "oslo"))
		path := tempPath(t)
		primary, standby := mustOpen(t, c.Node(0), path), mustOpen(t, c.Node(3), tempPath(t))
		propose(t, primary, "kept", "1")
		check(t, copycat.AwaitStandby(ctx, c.Node(0), testID))
		for _, link := range [][2]int{{0, 2}, {0, 3}, {1, 2}, {1, 3}} {
			c.Cut(link[0], link[1])
		}
		propose(t, primary, "lost", "1")
		c.Crash(0)
		c.Crash(1)
		check(t, primary.Close(ctx))
		c.Heal()
		_, err := copycat.Promote(ctx, c.Node(2), copycat.PromoteOptions{})
		check(t, err)
		wantContent(t, "items#1{kept=1}", standby)
		propose(t, standby, "new", "1")

		c.Start(1)
		wantContent(t, "items#2{kept=1 new=1}", mustOpen(t, c.Start(0), path))
		if kept := plainContent(t, path+replacedSuffix); kept != "items#2{kept=1 lost=1}" {
			t.Errorf("the replaced file has %q", kept)
		}
	}, func(cfg *copycat.Config) { cfg.DataCenter = sites[cfg.DataCenter] })
}

func TestEachOutcomeHoldsUnderRandomFaults(t *testing.T) {
	long.Medium(t)
	for seed := range uint64(long.Size(2, 20)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) { runUnderFaults(t, c, seed) })
		})
	}
}

func runUnderFaults(t *testing.T, c *copycattest.Simulation, seed uint64) {
	paths := []string{plainFile(t, op{Key: "imported", Value: "1"}), tempPath(t), tempPath(t)}
	var numbers atomic.Int64
	var confirmed sync.Map
	c.InjectFaults(seed, time.Minute, func(ctx context.Context, node int, cc copycat.CopyCat) {
		db, err := Open(ctx, cc, testName, paths[node], applyOp, WithImport())
		for _, aboutTheFile := range []error{copycat.ErrExistingData, copycat.ErrForeignPosition, ErrCorrupt, ErrLocked} {
			if errors.Is(err, aboutTheFile) {
				t.Errorf("node %d: %v", node, err)
			}
		}
		if err != nil {
			return
		}
		var calling sync.WaitGroup
		for _, then := range []string{"", "reject", ""} {
			calling.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(time.Second) {
					o := op{Key: fmt.Sprint("k", then, numbers.Add(1)), Value: "v", Then: then}
					if _, err := db.Propose(ctx, o); err == nil {
						confirmed.Store(o.Key, true)
					}
				}
			})
		}
		calling.Wait()
		_ = db.Close(ctx) // that has ended
	})
	var dbs []*testDB
	for node, path := range paths {
		dbs = append(dbs, mustOpen(t, c.Node(node), path, WithImport()))
	}
	propose(t, dbs[0], "last", "v")
	content := contentOf(t, dbs[0], copycat.Linearizable)
	wantContent(t, content, dbs...)
	confirmed.Range(func(key, _ any) bool {
		if !strings.Contains(content, fmt.Sprint(" ", key, "=v ")) {
			t.Errorf("%s was confirmed, and is missing or was applied twice", key)
		}
		return true
	})
	hasOneNumberPerKey := strings.HasPrefix(content, fmt.Sprintf("items#%d{imported=1 ", strings.Count(content, "=")))
	if !hasOneNumberPerKey || strings.Contains(content, "reject") {
		t.Errorf("the database has %s", content)
	}
}
