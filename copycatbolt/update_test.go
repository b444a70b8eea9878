package copycatbolt

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func mustOpenDatabase(t testing.TB, cc copycat.CopyCat, path string, opts ...Option) *Database {
	t.Helper()
	db, err := OpenDatabase(within(t, 3*time.Minute), cc, testName, path, opts...)
	check(t, err)
	t.Cleanup(func() { _ = db.Close(t.Context()) }) // that context has ended
	return db
}

// openDatabases opens a copy on each of three nodes, and creates the bucket.
func openDatabases(t *testing.T, c *copycattest.Simulation, opts ...Option) (dbs []*Database) {
	for node := range 3 {
		dbs = append(dbs, mustOpenDatabase(t, c.Node(node), tempPath(t), opts...))
	}
	check(t, dbs[0].Update(t.Context(), func(tx *Tx) error {
		_, err := tx.CreateBucket(itemsBucket)
		return err
	}))
	wantContent(t, "items#0{}", dbs...)
	return dbs
}

func numberAt(tx *Tx, key string) int {
	n, _ := strconv.Atoi(string(tx.Bucket(itemsBucket).Get([]byte(key)))) // 0 if it is missing
	return n
}

func increment(key string) func(*Tx) error {
	return func(tx *Tx) error {
		return tx.Bucket(itemsBucket).Put([]byte(key), fmt.Append(nil, numberAt(tx, key)+1))
	}
}

// counted counts the runs of a function.
func counted(runs *int, f func(*Tx) error) func(*Tx) error {
	return func(tx *Tx) error {
		*runs++
		return f(tx)
	}
}

// continents has the delays in milliseconds between the regions 0 and 1, 0 and 2, and 1 and 2.
var continents = [3]time.Duration{35, 75, 100}

func inThreeRegions(t *testing.T, delays [3]time.Duration, test func(*testing.T, *copycattest.Simulation, []*Database)) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		c.SetLatency(0, 1, delays[0]*time.Millisecond)
		c.SetLatency(0, 2, delays[1]*time.Millisecond)
		c.SetLatency(1, 2, delays[2]*time.Millisecond)
		dbs := openDatabases(t, c)
		check(t, c.Node(0).WaitHealthy(within(t, time.Minute)))
		test(t, c, dbs)
	}, func(cfg *copycat.Config) { cfg.Profile = copycat.WAN })
}

// keepWriting repeats a write until the returned function is called, which returns the number of writes and the longest one.
func keepWriting(t *testing.T, write func() error) (stop func() (writes int, longest time.Duration)) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	var writes int
	var longest time.Duration
	running.Go(func() {
		for ; !stopped.Load(); writes++ {
			began := time.Now()
			if err := write(); err != nil {
				t.Error(err)
				return
			}
			longest = max(longest, time.Since(began))
			time.Sleep(20*time.Millisecond - time.Since(began))
		}
	})
	return func() (int, time.Duration) {
		stopped.Store(true)
		running.Wait()
		return writes, longest
	}
}

func TestConflictingUpdatesTakeEffectOnceEach(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		const callers = 24
		dbs := openDatabases(t, c)
		var calling sync.WaitGroup
		var runs, commits atomic.Int64
		for i := range callers {
			calling.Go(func() {
				err := dbs[i%3].Update(t.Context(), func(tx *Tx) error {
					runs.Add(1)
					tx.OnCommit(func() { commits.Add(1) })
					return errors.Join(increment("n")(tx), tx.Bucket(itemsBucket).Put([]byte("time"), fmt.Append(nil, time.Now().UnixNano())))
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		calling.Wait()
		content := contentOf(t, dbs[0], copycat.Linearizable)
		wantContent(t, content, dbs...)
		if !strings.HasPrefix(content, "items#0{n=24 ") || commits.Load() != callers || runs.Load() > 3*callers {
			t.Errorf("%d runs and %d calls of OnCommit have left %s", runs.Load(), commits.Load(), content)
		}
	})
}

func TestVerdictWithoutWritesRestsOnCurrentData(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		dbs := openDatabases(t, c)
		check(t, c.Node(0).WaitHealthy(within(t, time.Minute)))
		// behind calls Update on a copy that lacks a write.
		behind := func(missed, write func(*Tx) error) error {
			c.Isolate(2)
			check(t, dbs[0].Update(t.Context(), missed))
			time.AfterFunc(time.Second, c.Heal)
			return dbs[2].Update(within(t, time.Minute), write)
		}
		need := func(key string) func(*Tx) error {
			return func(tx *Tx) error {
				if numberAt(tx, key) == 0 {
					tx.OnCommit(func() { t.Error("OnCommit has run after an error") })
					return errors.Join(increment("undone")(tx), errRefused)
				}
				return nil
			}
		}
		if err := behind(increment("a"), need("a")); err != nil {
			t.Errorf("an error that rests on old data has come back: %v", err)
		}
		seen := 0
		if err := behind(increment("a"), func(tx *Tx) error { seen = numberAt(tx, "a"); return nil }); err != nil || seen != 2 {
			t.Errorf("a function without writes has last read %d: %v", seen, err)
		}
		err := behind(func(tx *Tx) error { _, err := tx.CreateBucket([]byte("new")); return err },
			func(tx *Tx) error { return tx.Bucket([]byte("new")).Put([]byte("k"), []byte("v")) }) // it panics on the old data
		check(t, err)

		runs := 0
		if err := dbs[2].Update(t.Context(), counted(&runs, func(*Tx) error { return errRefused })); err != errRefused || runs != 1 {
			t.Errorf("%d runs have returned %v", runs, err)
		}
		wantError(t, dbs[2].Update(t.Context(), need("missing")), errRefused)
		func() {
			defer func() {
				if p := recover(); p != "boom" {
					t.Errorf("the caller has recovered %v", p)
				}
			}()
			_ = dbs[2].Update(t.Context(), func(*Tx) error { panic("boom") })
		}()
		wantContent(t, "items#0{a=2} new#0{k=v}", dbs...)
		check(t, dbs[2].Close(t.Context())) // no transaction has remained open
	})
}

func TestUpdateTakesOneRoundTripFromAnyRegion(t *testing.T) {
	inThreeRegions(t, continents, func(t *testing.T, c *copycattest.Simulation, dbs []*Database) {
		for region, db := range dbs {
			check(t, db.Update(t.Context(), increment(fmt.Sprint(region))))
			time.Sleep(time.Second)
			began := time.Now()
			check(t, db.Update(t.Context(), increment(fmt.Sprint(region))))
			update := time.Since(began)

			time.Sleep(time.Second)
			began = time.Now()
			_, err := db.proposeEnvelope(t.Context(), encodeClaim(claim{}))
			check(t, err)
			if commit := time.Since(began); update > commit+10*time.Millisecond || update > 230*time.Millisecond {
				t.Errorf("in region %d an update takes %v, and a commit %v", region, update, commit)
			}
		}
	})
}

func TestUpdatesDoNotTakeTurnsAfterRacingToCreateABucket(t *testing.T) {
	inThreeRegions(t, continents, func(t *testing.T, _ *copycattest.Simulation, dbs []*Database) {
		const callers = 48
		var calling sync.WaitGroup
		began := time.Now()
		for i := range callers {
			calling.Go(func() {
				err := dbs[i%3].Update(t.Context(), func(tx *Tx) error {
					b, err := tx.CreateBucketIfNotExists([]byte("new"))
					if err != nil {
						return err
					}
					return b.Put(fmt.Append(nil, i), nil)
				})
				if err != nil {
					t.Error(err)
				}
			})
		}
		calling.Wait()
		if took := time.Since(began); took > time.Second {
			t.Errorf("%d updates of distinct keys have taken %v", callers, took)
		}
	})
}

func TestRegionsTakeTurnsAtOneKey(t *testing.T) {
	long.Medium(t)
	for _, delays := range [][3]time.Duration{continents, {100, 75, 35}, {5, 60, 60}} {
		inThreeRegions(t, delays, testTurns)
	}
}

func testTurns(t *testing.T, _ *copycattest.Simulation, dbs []*Database) {
	var stops []func() (int, time.Duration)
	for _, db := range dbs {
		stops = append(stops, keepWriting(t, func() error { return db.Update(t.Context(), increment("hot")) }))
	}
	time.Sleep(6 * time.Second)
	writes, total := make([]int, len(dbs)), 0
	for region, stop := range stops {
		writes[region], _ = stop()
		total += writes[region]
	}
	t.Log(writes)
	for _, n := range writes {
		if 4*n < total || total < 25 {
			t.Fatalf("the regions have made %v writes", writes)
		}
	}
	wantContent(t, fmt.Sprintf("items#0{hot=%d}", total), dbs...)
}

func TestSlowFunctionDelaysNoOtherWrite(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		dbs := openDatabases(t, c)
		writeTo := func(key string) func() (int, time.Duration) {
			return keepWriting(t, func() error { return dbs[0].Update(t.Context(), increment(key)) })
		}
		stopOther, stopSame := writeTo("other"), writeTo("hot")
		runs := 0
		check(t, dbs[0].Update(within(t, time.Minute), counted(&runs, func(tx *Tx) error {
			if runs == slowConflicts+1 {
				if _, longest := stopSame(); longest > 100*time.Millisecond {
					t.Errorf("a write to the same key has taken %v", longest)
				}
				stopSame = writeTo("hot")
			}
			time.Sleep(2 * slowFunction)
			return increment("hot")(tx)
		})))
		stopSame()
		if _, longest := stopOther(); longest > 100*time.Millisecond || runs > slowConflicts+3 {
			t.Errorf("a write to another key has taken %v, and the slow function has run %d times", longest, runs)
		}
	})
}

func TestUpdateCommitsBesideProposalsToItsKey(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		db := mustOpen(t, c.Node(0), tempPath(t))
		stop := keepWriting(t, func() error {
			_, err := db.Propose(t.Context(), op{Key: "a"})
			return err
		})
		slow := func(tx *Tx) error {
			time.Sleep(50 * time.Millisecond)
			return updateOp(op{Key: "a", Value: "1"})(tx)
		}
		wantError(t, db.Update(within(t, 130*time.Millisecond), slow), ErrConflict, context.DeadlineExceeded)
		check(t, db.Update(within(t, 5*time.Second), slow))
		writes, _ := stop()
		wantContent(t, fmt.Sprintf("items#%d{a=1}", writes+1), db)
	})
}

func TestClaimEndsWithItsUpdateOrItsProcess(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		dbs := openDatabases(t, c)
		timeOfUpdate := func() time.Duration {
			contentOf(t, dbs[0], copycat.Linearizable)
			began := time.Now()
			check(t, dbs[0].Update(t.Context(), increment("hot")))
			return time.Since(began)
		}
		runs := 0
		wantError(t, dbs[1].Update(t.Context(), counted(&runs, func(tx *Tx) error {
			if runs > 1 {
				return errRefused
			}
			timeOfUpdate()
			return increment("hot")(tx)
		})), errRefused)
		if took := timeOfUpdate(); took > minTurn/2 {
			t.Errorf("after an update has failed, the next one takes %v", took)
		}

		runs = 0
		check(t, dbs[1].Update(t.Context(), counted(&runs, func(tx *Tx) error {
			if runs == 1 {
				timeOfUpdate()
			}
			return increment("hot")(tx)
		})))
		if took := timeOfUpdate(); took > minTurn/2 {
			t.Errorf("after a contended update has committed, the next one takes %v", took)
		}

		reads := readSet{{topLevel.child(itemsBucket), []span{spanOf([]byte("hot"))}}}
		for id := range claimID(5) { // as from a process that has crashed since
			_, err := dbs[1].proposeEnvelope(t.Context(), encodeClaim(claim{id: id, turn: minTurn, reads: reads}))
			check(t, err)
		}
		if took := timeOfUpdate(); took < minTurn || took > 2*minTurn {
			t.Errorf("after five abandoned claims, an update takes %v", took)
		}
	})
}

func TestClaimQueueIsBounded(t *testing.T) {
	var q claimQueue
	for id := range claimID(maxClaims + 1) {
		q.note(claim{id: id, turn: minTurn}, 1)
	}
	if _, isQueued := q.placeOf(maxClaims); isQueued {
		t.Error("the queue has grown past its bound")
	}
	q.claims[0].noted = time.Now().Add(-2 * claimLifetime)
	q.note(claim{id: maxClaims, turn: minTurn}, 1)
	if _, isQueued := q.placeOf(maxClaims); !isQueued {
		t.Error("an abandoned claim has kept its place")
	}
}

func TestScanDoesNotGrowTheChange(t *testing.T) {
	s := emptyCopy(t)
	check(t, s.applyAll(entryOf(t, 1, step{"put", 0, 1000}), adapt(t, applyStep)))
	a, err := (&updater{db: databaseOf(s), write: func(tx *Tx) error {
		b := tx.Bucket(itemsBucket)
		c := b.Cursor()
		for key, _ := c.Last(); key != nil; key, _ = c.Prev() {
			b.Get(key)
			b.Cursor().Seek(key)
		}
		return b.Put([]byte("count"), fmt.Append(nil, b.Stats().KeyN))
	}}).run()
	check(t, errors.Join(err, a.err))
	if size := len(encodeUpdate(claim{reads: a.reads}, a.sum, a.writes)); size > 128 {
		t.Errorf("the change has %d bytes", size)
	}
}

func TestUpdateBeyondTheLimitSaysSo(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		db := mustOpenDatabase(t, c.Node(0), tempPath(t))
		err := db.Update(t.Context(), updateOp(op{Key: "a", Pad: 1 << 20}))
		if wantError(t, err, copycat.ErrProposalTooLarge); !strings.Contains(err.Error(), "MaxProposalBytes") || len(err.Error()) > 500 {
			t.Errorf("the error is %.500v", err)
		}
		wantError(t, db.Update(t.Context(), nil), copycat.ErrInvalidOptions)
		wantContent(t, "", db)
	}, func(cfg *copycat.Config) { cfg.MaxProposalBytes = 1 << 20 })
}

func TestUpdateDoesNotRunAgainAfterAnUnknownOutcome(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		var full atomic.Bool
		db := openWith(t, c.Node(0), tempPath(t), limitedDisk(&full))
		propose(t, db, "a", "1")
		full.Store(true)
		_, err := db.Propose(t.Context(), op{Key: "a", Then: "reject"}) // it sets the limit
		wantError(t, err, ErrRejected)
		runs := 0
		err = db.Update(t.Context(), counted(&runs, updateOp(op{Key: "a", Value: "2", Pad: 100_000})))
		if wantError(t, err, copycat.ErrOutcomeUnknown); runs != 1 {
			t.Errorf("the function has run %d times", runs)
		}
		check(t, db.Compact(t.Context())) // the new file has no limit
		wantContent(t, "items#2{a=12}", db)
	})
}

func TestDeletingUpdateCommitsOnFullDisks(t *testing.T) {
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		dbs := openDatabases(t, c)
		check(t, dbs[0].Update(t.Context(), increment("a")))
		for node := range dbs {
			c.FillDisk(node)
		}
		await(t, "a full disk", func() bool { return dbs[0].replica.subscription.Load().DiskFull() != nil })
		wantError(t, dbs[0].Update(within(t, 5*time.Second), increment("b")), copycat.ErrDiskFull)
		check(t, dbs[0].Update(within(t, 5*time.Second), func(tx *Tx) error { return tx.Bucket(itemsBucket).Delete([]byte("a")) }))
		for node := range dbs {
			c.FreeDisk(node)
		}
		wantContent(t, "items#0{}", dbs...)
	})
}

// An envelope names its session, which a restore must keep.
func TestUpdatesSurviveABackupWithEncryption(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		ring, err := copycat.NewKeyring(1, bytes.Repeat([]byte{7}, 32))
		check(t, err)
		cc, err := copycat.Encrypted(c.Node(0), ring)
		check(t, err)
		db := mustOpenDatabase(t, cc, tempPath(t))
		check(t, db.Update(t.Context(), updateOp(op{Key: "a", Value: "secret"})))
		var backup bytes.Buffer
		_, err = copycat.Backup(t.Context(), c.Node(0), &backup, copycat.BackupOptions{})
		check(t, err)
		check(t, db.Update(t.Context(), updateOp(op{Key: "undone"})))
		_, err = copycat.ReplaceStructure(t.Context(), c.Node(0), &backup, testID, copycat.RestoreOptions{})
		check(t, err)
		check(t, db.Update(within(t, time.Minute), updateOp(op{Key: "b", Value: "2"})))
		wantContent(t, "items#2{a=secret b=2}", db, mustOpenDatabase(t, cc, tempPath(t)))
	})
}
