package copycatbolt

import (
	"errors"
	"fmt"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
)

// step is a change of applyStep.
type step struct {
	Do       string
	From, To int
}

func numbered(n int) []byte { return fmt.Appendf(nil, "%05d", n) }

var reusedBuffer []byte

// applyStep has uses of bbolt whose results depend on its pages, and on where its transaction began.
func applyStep(tx *Tx, s step, _ copycat.Commit) (count int, err error) {
	if s.Do == "delete all buckets" {
		return 0, tx.ForEach(func(name []byte, _ *Bucket) error { return tx.DeleteBucket(name) })
	}
	b, err := tx.CreateBucketIfNotExists(itemsBucket)
	if err != nil {
		return 0, err
	}
	c := b.Cursor()
	for n := s.From; n < s.To && err == nil; n++ {
		switch s.Do {
		case "put":
			err = b.Put(numbered(n), make([]byte, 100))
		case "delete":
			err = b.Delete(numbered(n))
		case "create buckets":
			_, err = tx.CreateBucket(numbered(n))
		}
	}
	switch s.Do {
	case "append and trim":
		err = b.Put(numbered(s.To), nil)
		for k, _ := c.First(); k != nil && string(k) < string(numbered(s.From)) && err == nil; k, _ = c.Next() {
			err = c.Delete()
		}
	case "clear":
		for k, _ := c.First(); k != nil && err == nil; k, _ = c.Next() {
			err = c.Delete()
		}
	case "count backwards":
		for k, _ := c.Last(); k != nil; k, _ = c.Prev() {
			count++
		}
		err = b.SetSequence(uint64(count))
	case "admit":
		if b.Stats().KeyN < 2 {
			err = b.Put(numbered(s.From), nil)
		}
	case "nil and buffer":
		reusedBuffer = fmt.Appendf(reusedBuffer[:0], "%t,%s", b.Get([]byte("nil")) == nil, b.Get(numbered(s.From-1)))
		err = errors.Join(b.Put(numbered(s.From), reusedBuffer), b.Put([]byte("nil"), nil))
	}
	return count, err
}

// One copy applies each change alone. Another gets its pages from a snapshot, and then applies the late changes together.
func TestCopiesAgreeWhateverTheirPagesAndBatches(t *testing.T) {
	fill, clear := step{"put", 0, 300}, step{Do: "clear"}
	for _, c := range []struct {
		name        string
		early, late []step
		want        string
	}{
		{"a loop that deletes", nil, []step{{"put", 0, 10}, clear}, "items#0{}"},
		{"Prev after deletions", []step{fill}, []step{{"delete", 100, 200}, {Do: "count backwards"}, clear}, "items#200{}"},
		{"Last in an emptied bucket", []step{fill}, []step{{"delete", 0, 300}, {Do: "count backwards"}}, "items#0{}"},
		{"append and trim", []step{fill}, []step{{"append and trim", 299, 300}}, "items#0{00299= 00300=}"},
		{"Stats", nil, []step{{Do: "admit", From: 1}, {Do: "admit", From: 2}, {Do: "admit", From: 3}}, "items#0{00001= 00002=}"},
		{"a nil value and a reused buffer", nil, []step{{Do: "nil and buffer", From: 1}, {Do: "nil and buffer", From: 2}}, "items#0{00001=true, 00002=false,true, nil=}"},
		{"deleting all buckets", nil, []step{{"create buckets", 0, 6}, {Do: "delete all buckets"}}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			copycattest.Simulate(t, 1, func(t *testing.T, s *copycattest.Simulation) {
				running, path := openWith(t, s.Node(0), tempPath(t), applyStep), tempPath(t)
				if mustPropose(t, running, c.early...); len(c.early) > 0 {
					check(t, copycat.TakeSnapshot(within(t, time.Minute), s.Node(0), testID))
				}
				check(t, openWith(t, s.Node(0), path, applyStep).Close(t.Context()))
				mustPropose(t, running, c.late...)
				wantContent(t, c.want, running, openWith(t, s.Node(0), path, applyStep))
			})
		})
	}
}

func TestResultMayKeepItsBucketAndTheValueOfAReusedBuffer(t *testing.T) {
	type result struct {
		bucket *Bucket
		cursor *Cursor
		value  []byte
	}
	var buffer []byte
	changes := entryOf(t, 1, "a", "b")
	check(t, emptyCopy(t).applyAll(changes, adapt(t, func(tx *Tx, key string, _ copycat.Commit) (r result, err error) {
		if r.bucket, err = tx.CreateBucketIfNotExists(itemsBucket); err != nil {
			return r, err
		}
		buffer = append(buffer[:0], key...)
		err = r.bucket.Put([]byte(key), buffer)
		r.cursor, r.value = r.bucket.Cursor(), r.bucket.Get([]byte(key))
		r.cursor.First()
		return r, err
	})))
	r := resultOf[result](changes[0].outcome)
	next, _ := r.cursor.Next()
	if string(r.value) != "a" || r.bucket.Get([]byte("a")) != nil || next != nil || r.bucket.Tx().Bucket(itemsBucket) != nil {
		t.Errorf("the value is %q, or the ended transaction still reads", r.value)
	}
	for _, err := range []error{r.bucket.Put([]byte("a"), nil), r.cursor.Delete(), r.bucket.ForEach(nil), r.bucket.Tx().DeleteBucket(itemsBucket)} {
		wantError(t, err, bolterrors.ErrTxClosed)
	}
}

func TestBadCallsReturnTheErrorsOfBbolt(t *testing.T) {
	s := emptyCopy(t)
	second := func(_ *Bucket, err error) error { return err }
	check(t, s.update(func(o *overlay, _ *meta) error {
		tx := newTx(o, applying)
		b, err := tx.CreateBucket(itemsBucket)
		check(t, err)
		nested, err := b.CreateBucket(itemsBucket)
		check(t, err)
		long := make([]byte, bolt.MaxKeySize+1)
		wantError(t, b.Put(nil, nil), bolterrors.ErrKeyRequired)
		wantError(t, b.Put(long, nil), bolterrors.ErrKeyTooLarge)
		check(t, second(b.CreateBucket(long))) // as in bbolt
		wantError(t, second(b.CreateBucketIfNotExists(nil)), bolterrors.ErrBucketNameRequired)
		wantError(t, tx.Cursor().Bucket().SetSequence(1), bolterrors.ErrIncompatibleValue)
		wantError(t, tx.Cursor().Bucket().Put([]byte(MetaBucket), nil), errMetaName)
		wantError(t, tx.DeleteBucket([]byte(MetaBucket)), bolterrors.ErrBucketNotFound)
		wantError(t, tx.MoveBucket(itemsBucket, nil, nested), bolterrors.ErrSameBuckets)
		check(t, tx.DeleteBucket(itemsBucket))
		wantError(t, nested.Put(itemsBucket, nil), bolterrors.ErrBucketNotFound)
		return nil
	}))
	check(t, databaseOf(s).Read(t.Context(), copycat.LocalRead, func(tx *Tx) error {
		wantError(t, second(tx.CreateBucketIfNotExists(itemsBucket)), bolterrors.ErrTxNotWritable)
		return nil
	}))
}

// Each First or Last would otherwise pass all keys that the loop has deleted.
func TestPoppingLoopPassesEachDeletedKeyOnce(t *testing.T) {
	const keys = 200
	s := emptyCopy(t)
	check(t, s.applyAll(entryOf(t, 1, step{"put", 0, keys}), adapt(t, applyStep)))
	check(t, s.update(func(o *overlay, _ *meta) error {
		b := newTx(o, applying).Bucket(itemsBucket)
		for range keys / 4 {
			first, _ := b.Cursor().First()
			last, _ := b.Cursor().Last()
			check(t, errors.Join(b.Delete(first), b.Delete(last)))
		}
		if got := fmt.Sprintf("%s", b.node.skipped); got != "[{00000 00048} {00199 00151}]" {
			t.Errorf("the bucket skips %s", got)
		}
		return nil
	}))
}

// Most steps of a scan make no search, and must still notice what has happened since the previous step.
func TestScanNoticesTheCallsBetweenItsSteps(t *testing.T) {
	s := emptyCopy(t)
	check(t, s.applyAll(entryOf(t, 1, step{"put", 0, 30}), adapt(t, applyStep)))
	check(t, s.read(func(stored *bolt.Tx) error {
		tx := newTx(newOverlay(stored), recording)
		b := tx.Bucket(itemsBucket)
		up, down := b.Cursor(), b.Cursor()
		up.First()
		down.Last()
		for range 3 {
			up.Next()
			down.Prev()
			b.Get(numbered(15))
		}
		var spans []string
		for _, s := range tx.reads().clone()[1].spans {
			spans = append(spans, fmt.Sprintf("%q-%s", s.first, s.last))
		}
		if got := fmt.Sprint(spans); got != `["\x00"-00003 "00015"-00015 "00026"-]` {
			t.Errorf("the update has read %s", got)
		}
		return nil
	}))
	check(t, s.read(func(stored *bolt.Tx) error {
		tx := newTx(newOverlay(stored), applying)
		b := tx.Bucket(itemsBucket)
		c := b.Cursor()
		wantNext := func(want string) {
			t.Helper()
			if key, _ := c.Next(); string(key) != want {
				t.Errorf("Next returns %q, want %q", key, want)
			}
		}
		c.First()
		_, err := b.CreateBucket([]byte("00000a"))
		check(t, err)
		wantNext("00000a")
		wantNext("00001")
		var nested []string
		check(t, b.ForEachBucket(func(name []byte) error { nested = append(nested, string(name)); return nil }))
		if fmt.Sprint(nested) != "[00000a]" {
			t.Errorf("ForEachBucket passes %q", nested)
		}
		check(t, tx.DeleteBucket(itemsBucket))
		wantNext("")
		return nil
	}))
}

// The sum is part of a stored update, however its bytes are divided among the calls of the hash.
func TestSumOfALongScanIsStable(t *testing.T) {
	s := emptyCopy(t)
	check(t, s.applyAll(entryOf(t, 1, step{"put", 0, 100}), adapt(t, applyStep)))
	check(t, s.read(func(stored *bolt.Tx) error {
		tx := newTx(newOverlay(stored), recording)
		b := tx.Bucket(itemsBucket)
		check(t, b.Put(numbered(50), make([]byte, 10_000)))
		check(t, b.ForEach(func(_, _ []byte) error { return nil }))
		if got := fmt.Sprintf("%x", tx.reads().sum(tx.overlay)); got != "31e41f6293de2bd7e8d985c7c707e005" {
			t.Errorf("the sum is %s", got)
		}
		return nil
	}))
}

func TestFillPercentReachesTheFile(t *testing.T) {
	pagesWith := func(fill float64) (pages int) {
		s := emptyCopy(t)
		check(t, s.applyAll(entryOf(t, 1, step{"put", 0, 1000}), adapt(t, func(tx *Tx, s step, c copycat.Commit) (int, error) {
			b, _ := tx.CreateBucket(itemsBucket)
			b.FillPercent = fill
			return applyStep(tx, s, c)
		})))
		check(t, s.read(func(tx *bolt.Tx) error {
			pages = tx.Bucket(itemsBucket).Stats().LeafPageN
			return nil
		}))
		return pages
	}
	if full, half := pagesWith(1), pagesWith(bolt.DefaultFillPercent); 3*full > 2*half {
		t.Errorf("the keys take %d full pages, and %d by default", full, half)
	}
}
