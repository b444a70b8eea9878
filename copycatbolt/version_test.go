package copycatbolt

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func versionOf(t *testing.T, db *Database) (version uint64) {
	check(t, db.Read(t.Context(), copycat.LocalRead, func(tx *Tx) error {
		version = tx.Version()
		return nil
	}))
	return version
}

func TestMigrationTakesEffectOnceAndItsVersionLasts(t *testing.T) {
	exported := tempPath(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		dbs := openDatabases(t, c, WithVersion(2))
		wantError(t, dbs[0].Migrate(t.Context(), 1, func(*Tx) error { return errRefused }), errRefused)
		for _, version := range []uint64{0, 3} {
			wantError(t, dbs[0].Migrate(t.Context(), version, increment("never")), copycat.ErrInvalidOptions)
		}
		var starting sync.WaitGroup
		for _, db := range dbs {
			starting.Go(func() {
				blind := func(tx *Tx) error { return tx.Bucket(itemsBucket).Put([]byte("n"), []byte("10")) }
				if err := errors.Join(db.Migrate(t.Context(), 1, blind), db.Migrate(t.Context(), 2, increment("n"))); err != nil {
					t.Error(err)
				}
			})
		}
		starting.Wait()
		check(t, dbs[1].Compact(t.Context()))
		check(t, dbs[1].Export(t.Context(), copycat.Linearizable, exported))
		check(t, copycat.TakeSnapshot(t.Context(), c.Node(0), testID))
		for _, db := range append(dbs, mustOpenDatabase(t, c.Node(0), tempPath(t), WithVersion(2))) {
			check(t, errors.Join(db.Migrate(t.Context(), 2, increment("n")), db.Verify(t.Context())))
			wantContent(t, "items#0{n=11}", db)
		}
	})
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		imported := mustOpenDatabase(t, c.Node(0), exported, WithImport())
		if wantContent(t, "items#0{n=11}", imported); versionOf(t, imported) != 2 {
			t.Error("the export has lost the version")
		}
	})
}

func TestOlderProgramCannotWriteAfterAMigration(t *testing.T) {
	long.Medium(t)
	copycattest.Simulate(t, 3, func(t *testing.T, c *copycattest.Simulation) {
		path := tempPath(t)
		newer, older := mustOpen(t, c.Node(0), tempPath(t), WithVersion(1)), mustOpen(t, c.Node(2), path)
		propose(t, newer, "a", "1")
		propose(t, older, "a", "2")
		check(t, c.Node(0).WaitHealthy(within(t, time.Minute)))

		// These writes begin before the older copy knows of the migration.
		c.Isolate(2)
		check(t, newer.Migrate(t.Context(), 1, updateOp(op{Key: "migrated", Value: "1"})))
		time.AfterFunc(time.Second, c.Heal)
		updated := make(chan error)
		go func() {
			updated <- older.Update(t.Context(), func(tx *Tx) error { return tx.Bucket(itemsBucket).Put([]byte("late"), nil) })
		}()
		_, err := older.Propose(t.Context(), op{Key: "late"})
		wantError(t, err, ErrOldVersion)
		wantError(t, <-updated, ErrOldVersion)
		check(t, newer.Update(t.Context(), updateOp(op{Key: "a", Value: "3"})))
		wantContent(t, "items#4{a=123 migrated=1}", newer, older)

		propose(t, newer, "a", "4")
		await(t, "the condition", func() bool { return hasCondition(c.Node(2), copycat.ConditionDatabaseFailed) })
		check(t, copycat.TakeSnapshot(t.Context(), c.Node(0), testID))
		_, err = older.Propose(t.Context(), op{Key: "late"})
		if wantError(t, err, ErrOldVersion); !strings.Contains(err.Error(), "the database has version 1, and the program has version 0") {
			t.Errorf("the error does not name the versions: %v", err)
		}
		check(t, older.Close(t.Context()))
		wantError(t, tryOpen(t, c.Node(2), path), ErrUnknownChange, ErrOldVersion)
		wantContent(t, "items#5{a=1234 migrated=1}", newer, mustOpen(t, c.Node(2), path, WithVersion(1)))
	})
}

func TestSlowMigrationCommitsUnderSteadyWrites(t *testing.T) {
	copycattest.Simulate(t, 1, func(t *testing.T, c *copycattest.Simulation) {
		db := mustOpen(t, c.Node(0), tempPath(t), WithVersion(1))
		propose(t, db, "a", "")
		stop := keepWriting(t, func() error {
			_, err := db.Propose(t.Context(), op{Key: "a"})
			return err
		})
		runs := 0
		check(t, db.Migrate(within(t, time.Minute), 1, counted(&runs, func(tx *Tx) error {
			time.Sleep(2 * slowFunction)
			return updateOp(op{Key: "migrated"})(tx)
		})))
		if stop(); runs > 3 {
			t.Errorf("the migration has run %d times", runs)
		}
	})
}
