package copycatbolt

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// emptyCopy is a copy without a cluster.
func emptyCopy(t testing.TB) *store {
	s, err := openScratchStore(tempPath(t))
	check(t, err)
	t.Cleanup(func() { check(t, s.close(t.Context())) })
	return s
}

// entryOf makes one log entry.
func entryOf[C any](t testing.TB, first uint64, values ...C) []change {
	entry := copycat.CommitChanges{Commit: copycat.Commit{First: first}}
	for _, v := range values {
		data, err := copycat.DefaultCodec[C]().Encode(v)
		check(t, err)
		entry.Changes = append(entry.Changes, data)
	}
	return changesOf([]copycat.CommitChanges{entry})
}

func adapt[C, R any](t testing.TB, apply Apply[C, R]) applyFunc {
	codec, err := newChangeCodec[C](nil)
	check(t, err)
	return decodeAndApply(codec, apply)
}

func inspectFile(t testing.TB, s *store) (content string, transaction int) {
	check(t, s.read(func(tx *bolt.Tx) error {
		content, transaction = dump(tx), tx.ID()
		return nil
	}))
	return content, transaction
}

func TestRejectedChangesLeaveNothingAmongTheirNeighbours(t *testing.T) {
	f := emptyCopy(t)
	_, before := inspectFile(t, f)
	changes := entryOf(t, 1, op{Key: "a", Value: "1"}, op{Key: "a", Value: "x", Then: "reject"}, op{Key: "b", Value: "x", Then: "panic"},
		op{Key: "a", Value: "2"}, op{Key: "c", Value: "x", Then: "nil bucket"}, op{Key: "d", Value: "3"})
	check(t, f.applyAll(changes, adapt(t, applyOp)))

	if content, after := inspectFile(t, f); content != "items#3{a=12 d=3}" || after != before+1 {
		t.Errorf("%d transactions have left %q", after-before, content)
	}
	wantError(t, changes[1].outcome.rejection, ErrRejected, errRefused)
	wantError(t, changes[2].outcome.rejection, ErrRejected, ErrPanicked)
	wantError(t, changes[4].outcome.rejection, ErrRejected, ErrPanicked)
	if text := changes[2].outcome.rejection.Error(); !strings.Contains(text, "boom") || !strings.Contains(text, "applyOp") {
		t.Errorf("the error lacks the panic's value or stack: %s", text)
	}
	if r := resultOf[opResult](changes[3].outcome); changes[3].outcome.rejection != nil || r.Sequence != 2 || string(r.Previous) != "1" {
		t.Errorf("the neighbour's result is %+v", r)
	}
}

func TestManyRejectionsTakeOneCallEachAndOneCommit(t *testing.T) {
	const count = 2000
	random := rand.New(rand.NewPCG(1, 2))
	var ops, accepted []op
	for i := range count {
		o := op{Key: fmt.Sprint(random.IntN(200)), Value: fmt.Sprint(i, ",")}
		if random.IntN(2) == 0 {
			o.Then = "reject"
		} else {
			accepted = append(accepted, o)
		}
		ops = append(ops, o)
	}
	f, calls := emptyCopy(t), 0
	_, before := inspectFile(t, f)
	check(t, f.applyAll(entryOf(t, 1, ops...), adapt(t, func(tx *Tx, o op, c copycat.Commit) (opResult, error) {
		calls++
		return applyOp(tx, o, c)
	})))
	content, after := inspectFile(t, f)
	if content != plainContent(t, plainFile(t, accepted...)) {
		t.Error("the content is not that of the accepted changes")
	}
	if calls != count || after != before+1 {
		t.Errorf("%d changes took %d calls and %d commits", count, calls, after-before)
	}
}

func TestEntryResumesAfterItsStoredPart(t *testing.T) {
	ops := []op{{Key: "a", Value: "1"}, {Key: "a", Value: "x", Then: "reject"}, {Key: "a", Value: "2", Then: "new"}, {Key: "a", Value: "3"}}
	f := emptyCopy(t)
	err := f.applyAll(entryOf(t, 1, ops...), adapt(t, func(tx *Tx, o op, c copycat.Commit) (opResult, error) {
		r, err := applyOp(tx, o, c)
		if o.Then == "new" {
			err = fmt.Errorf("%w: %s", ErrUnknownChange, o.Then)
		}
		return r, err
	}))
	wantError(t, err, ErrUnknownChange)
	if content, _ := inspectFile(t, f); content != "items#1{a=1}" {
		t.Fatalf("the copy has stopped with %q", content)
	}
	for range 2 { // the second time is like a commit that failed only in its last sync
		check(t, f.applyAll(entryOf(t, 1, ops...), adapt(t, applyOp)))
		if content, _ := inspectFile(t, f); content != "items#3{a=123}" {
			t.Fatalf("the copy has resumed to %q", content)
		}
	}
}

func TestMetaBucketIsOutOfApplysReach(t *testing.T) {
	f := emptyCopy(t)
	changes := entryOf(t, 1, "a", "list", MetaBucket, "clear", "b", "list")
	check(t, f.applyAll(changes, adapt(t, func(tx *Tx, what string, _ copycat.Commit) (names []string, err error) {
		if what != "list" && what != "clear" {
			_, err = tx.CreateBucket([]byte(what))
			return nil, err
		}
		err = tx.ForEach(func(name []byte, _ *Bucket) error {
			names = append(names, string(name))
			return nil
		})
		for i := 0; what == "clear" && i < len(names); i++ {
			err = errors.Join(err, tx.DeleteBucket([]byte(names[i])))
		}
		return names, err
	})))
	if listed := fmt.Sprint(resultOf[[]string](changes[1].outcome), resultOf[[]string](changes[5].outcome)); listed != "[a] [b]" {
		t.Errorf("Apply saw %s", listed)
	}
	wantError(t, changes[2].outcome.rejection, ErrRejected, errMetaName)
	check(t, f.read(func(tx *bolt.Tx) error {
		m, err := requireMeta(tx)
		if err == nil && m.Applied != 6 {
			t.Errorf("the file has %+v", m)
		}
		return err
	}))
}

func TestMoveBucketKeepsTheWritesOfEarlierChanges(t *testing.T) {
	f := emptyCopy(t)
	changes := entryOf(t, 1, op{Key: "a", Value: "1"}, op{Then: "move"}, op{Key: "b", Value: "2"})
	check(t, f.applyAll(changes, adapt(t, func(tx *Tx, o op, c copycat.Commit) (opResult, error) {
		if o.Then != "move" {
			return applyOp(tx, o, c)
		}
		archive, err := tx.CreateBucket([]byte("archive"))
		return opResult{}, errors.Join(err, tx.MoveBucket(itemsBucket, nil, archive))
	})))
	if content, _ := inspectFile(t, f); content != "archive#0{items#1{a=1}} items#1{b=2}" {
		t.Errorf("the file has %q", content)
	}
}

func TestApplyOwnsTheSlicesThatItGets(t *testing.T) {
	f := emptyCopy(t)
	check(t, f.applyAll(entryOf(t, 1, op{Key: "stored", Value: "1", Pad: 5000}), adapt(t, applyOp)))
	check(t, f.applyAll(entryOf(t, 2, "written", "stored", "written"), adapt(t, func(tx *Tx, key string, c copycat.Commit) (int, error) {
		items := tx.Bucket(itemsBucket)
		if items.Get([]byte(key)) == nil {
			return putKey(tx, key, c)
		}
		found, value := items.Cursor().Seek([]byte(key))
		found[0]++
		value[0]++
		items.Get([]byte(key))[0]++
		return 0, nil
	})))
	if content, _ := inspectFile(t, f); content != "items#1{stored=1 written=v}" {
		t.Errorf("the file has %q", content)
	}
}

func TestCorruptPageStopsTheCopy(t *testing.T) {
	f := emptyCopy(t)
	check(t, f.applyAll(entryOf(t, 1, op{Key: "a", Value: "1", Pad: 5000}), adapt(t, applyOp)))
	check(t, f.read(func(tx *bolt.Tx) error {
		overwrite(t, f.path, int(tx.Bucket(itemsBucket).Root())*tx.DB().Info().PageSize, bytes.Repeat([]byte{0xff}, 64))
		return nil
	}))
	recovering := func(tx *Tx, o op, c copycat.Commit) (opResult, error) {
		defer func() { _ = recover() }()
		return applyOp(tx, o, c)
	}
	for _, apply := range []Apply[op, opResult]{applyOp, recovering} {
		wantError(t, f.applyAll(entryOf(t, 2, op{Key: "a", Value: "2"}), adapt(t, apply)), ErrCorrupt)
	}
	wantError(t, f.read(func(tx *bolt.Tx) error { return writeContent(&bytes.Buffer{}, tx) }), ErrCorrupt)
	wantError(t, databaseOf(f).Read(t.Context(), copycat.LocalRead, func(tx *Tx) error {
		tx.Bucket(itemsBucket).Get([]byte("a"))
		return nil
	}), ErrCorrupt)
}

// databaseOf serves the calls that need no cluster.
func databaseOf(s *store) *Database { return &Database{replica: &replica{store: s}} }

type conflictError struct{ current []byte }

func (e *conflictError) Error() string { return "the value is " + string(e.current[:3]) }

func TestResultsDoNotReferToTheMemoryMap(t *testing.T) {
	type node struct {
		value []byte
		next  *node
	}
	type result struct {
		Missing []byte
		List    [][]byte
		ByName  map[string][]byte
		Any     any
		Array   [1][]byte
		ring    *node
	}
	f := emptyCopy(t)
	check(t, f.applyAll(entryOf(t, 1, op{Key: "a", Value: "old", Pad: 5000}), adapt(t, applyOp)))
	changes := entryOf(t, 2, "read")
	check(t, f.applyAll(changes, adapt(t, func(tx *Tx, _ string, _ copycat.Commit) (result, error) {
		v := tx.Bucket(itemsBucket).Get([]byte("a"))[:3]
		ring := &node{value: v}
		ring.next = ring
		byName := map[string][]byte{unsafe.String(&v[0], 3): v}
		return result{List: [][]byte{v}, ByName: byName, Any: node{value: v}, Array: [1][]byte{v}, ring: ring}, errors.Join(errRefused, &conflictError{v})
	})))
	check(t, f.close(t.Context())) // from here on, a reference into the map would crash the test

	o := changes[0].outcome
	conflict, _ := errors.AsType[*conflictError](o.rejection)
	r := resultOf[result](o)
	for i, v := range [][]byte{r.List[0], r.ByName["old"], r.Any.(node).value, r.Array[0], r.ring.next.value, conflict.current} {
		if string(v) != "old" {
			t.Errorf("value %d is %q", i, v)
		}
	}
	if r.Missing != nil || !errors.Is(o.rejection, errRefused) {
		t.Errorf("nil became %v, and the error %v", r.Missing, o.rejection)
	}
}

func TestChangeWithAnUnknownFieldIsNotApplied(t *testing.T) {
	type inner struct{ N int }
	type known struct {
		Key  string
		List []inner
	}
	codec, err := newChangeCodec[known](nil)
	check(t, err)
	for text, isKnown := range map[string]bool{
		`{"Key":"a"}`: true,
		`{"Key":"a","Reset":null,"List":[{"N":9007199254740993,"M":null}]}`: true,
		`{"Key":"a","Reset":{"To":0}}`:                                      false,
		`{"Key":"a","Reset":{}}`:                                            false,
		`{"Key":"a","TTL":0}`:                                               false,
		`{"Key":"a","TTL":5}`:                                               false,
		`{"Key":"a","Tags":[0]}`:                                            false,
		`{"Key":"a","List":[{"M":true}]}`:                                   false,
		`{"Key":5}`:                                                         false,
		`{"Key":"a"`:                                                        false,
	} {
		if got, err := codec.decode([]byte(text)); (err == nil) != isKnown || isKnown && got.Key != "a" {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
	}
}

func TestCheckFindsWhatDiffersBetweenCopies(t *testing.T) {
	var buffer []byte
	calls := 0
	for name, c := range map[string]struct {
		apply func(b *Bucket, key []byte) (int, error)
		want  error
	}{
		"nil value": {func(b *Bucket, key []byte) (int, error) {
			if b.Get(key) != nil {
				return 0, errRefused
			}
			return 1, b.Put(key, nil)
		}, nil},
		"reused buffer": {func(b *Bucket, key []byte) (int, error) {
			buffer = append(buffer[:0], key...)
			return 0, b.Put(key, buffer)
		}, nil},
		"stats":  {func(b *Bucket, key []byte) (int, error) { return b.Stats().KeyN, b.Put(key, key) }, nil},
		"chance": {func(b *Bucket, key []byte) (int, error) { return 0, b.Put(key, fmt.Append(nil, rand.Int())) }, copycat.ErrDiverged},
		"clock":  {func(b *Bucket, key []byte) (int, error) { return 0, b.Put(key, fmt.Append(nil, time.Now().Unix())) }, copycat.ErrDiverged},
		"variable": {func(*Bucket, []byte) (int, error) {
			calls++
			return calls, nil
		}, copycat.ErrDiverged},
		"panic": {func(b *Bucket, key []byte) (int, error) { return int(key[5]), nil }, ErrPanicked},
	} {
		synctest.Test(t, func(t *testing.T) {
			err := Check(func(tx *Tx, key string, _ copycat.Commit) (int, error) {
				b, err := tx.CreateBucketIfNotExists(itemsBucket)
				if err != nil {
					return 0, err
				}
				return c.apply(b, []byte(key))
			}, []string{"a", "b", "a", "c"})
			if !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", name, err, c.want)
			}
		})
	}
}

// BenchmarkTransaction applies batches of 128 changes, without syncs.
func BenchmarkTransaction(b *testing.B) {
	const size = 128
	f, apply := emptyCopy(b), adapt(b, applyOp)
	ops := make([]op, size)
	for i := range ops {
		ops[i] = op{Key: fmt.Sprint(i)}
	}
	changes := entryOf(b, 1, ops...)
	for b.Loop() {
		check(b, f.applyAll(changes, apply))
		for i := range changes {
			changes[i].commit.First += size
		}
	}
}
