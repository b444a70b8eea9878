package copycatbolt

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// model is a bucket as plain maps. It shares no code with the package.
type model struct {
	sequence uint64
	values   map[string]string
	buckets  map[string]*model
}

func newModel() *model { return &model{values: map[string]string{}, buckets: map[string]*model{}} }

func (m *model) clone() *model {
	c := &model{sequence: m.sequence, values: maps.Clone(m.values), buckets: map[string]*model{}}
	for name, nested := range m.buckets {
		c.buckets[name] = nested.clone()
	}
	return c
}

func (m *model) keys() []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(m.values)), maps.Keys(m.buckets))
	slices.Sort(keys)
	return keys
}

func (m *model) has(key string) bool {
	_, isValue := m.values[key]
	return isValue || m.buckets[key] != nil
}

func (m *model) value(key string) []byte {
	if value, has := m.values[key]; has {
		return append([]byte{}, value...)
	}
	return nil
}

// String has the format of dump.
func (m *model) String() string {
	var parts []string
	for _, key := range m.keys() {
		if nested := m.buckets[key]; nested != nil {
			parts = append(parts, fmt.Sprintf("%s#%d{%s}", key, nested.sequence, nested))
		} else {
			parts = append(parts, key+"="+strings.TrimRight(m.values[key], "\x00"))
		}
	}
	return strings.Join(parts, " ")
}

// flat lists each key and sequence under the text of its Key.
func (m *model) flat(into map[string]string, path ...string) map[string]string {
	if m.sequence != 0 {
		into[fmt.Sprint(Key{path, ""})] = fmt.Sprint(m.sequence)
	}
	for key, value := range m.values {
		into[fmt.Sprint(Key{path, key})] = "=" + value
	}
	for name, nested := range m.buckets {
		into[fmt.Sprint(Key{path, name})] = "bucket"
		nested.flat(into, append(slices.Clip(path), name)...)
	}
	return into
}

// The errors of bbolt, for a model.
func (m *model) put(key, value string) error {
	if m.buckets[key] != nil {
		return bolterrors.ErrIncompatibleValue
	}
	m.values[key] = value
	return nil
}

func (m *model) delete(key string) error {
	if m.buckets[key] != nil {
		return bolterrors.ErrIncompatibleValue
	}
	delete(m.values, key)
	return nil
}

func (m *model) add(name string, nested *model) error {
	switch {
	case m.buckets[name] != nil:
		return bolterrors.ErrBucketExists
	case m.has(name):
		return bolterrors.ErrIncompatibleValue
	}
	m.buckets[name] = nested
	return nil
}

func (m *model) checkBucket(name string) error {
	switch {
	case !m.has(name):
		return bolterrors.ErrBucketNotFound
	case m.buckets[name] == nil:
		return bolterrors.ErrIncompatibleValue
	}
	return nil
}

func (m *model) contains(other *model) bool {
	return m == other || slices.ContainsFunc(slices.Collect(maps.Values(m.buckets)), func(n *model) bool { return n.contains(other) })
}

// program makes random calls on a transaction and on a model, and notes the first difference.
type program struct {
	*rand.Rand
	tx         *Tx
	root       *model
	results    []string
	difference error
}

// runProgram is a function of the seed and the content only.
func runProgram(seed uint64, tx *Tx, root *model) (results []string, difference error) {
	p := &program{Rand: rand.New(rand.NewPCG(seed, 0)), tx: tx, root: root}
	for range 1 + p.IntN(4) {
		p.step()
	}
	return p.results, p.difference
}

func (p *program) expect(call string, got, want any) {
	p.results = append(p.results, fmt.Sprint(call, got))
	gotErr, _ := got.(error)
	if wantErr, isError := want.(error); isError && errors.Is(gotErr, wantErr) {
		return
	}
	if got, want := fmt.Sprintf("%#v", got), fmt.Sprintf("%#v", want); got != want && p.difference == nil {
		p.difference = fmt.Errorf("%s returns %.200s, want %.200s", call, got, want)
	}
}

func (p *program) name() string { return string("ab0x"[p.IntN(4)]) } // around MetaBucket and the other keys

func (p *program) key() string {
	if p.IntN(10) == 0 {
		return p.name()
	}
	return fmt.Sprintf("%03d", p.IntN(100))
}

func (p *program) newValue() string {
	if p.IntN(8) == 0 {
		return ""
	}
	return fmt.Sprint(p.IntN(1000), strings.Repeat("\x00", p.IntN(300)))
}

// pick descends to a random bucket, which may be the top level.
func (p *program) pick() (*Bucket, *model) {
	b, m := p.tx.Cursor().Bucket(), p.root
	for range min(p.IntN(8), 1) + p.IntN(4)/3 {
		name := p.name()
		nested := b.Bucket([]byte(name))
		if p.expect("Bucket", nested != nil, m.buckets[name] != nil); nested == nil && p.tx.Writable() {
			var err error
			nested, err = b.CreateBucketIfNotExists([]byte(name))
			p.expect("CreateBucketIfNotExists", err, m.add(name, newModel()))
		}
		if nested == nil || m.buckets[name] == nil {
			break
		}
		b, m = nested, m.buckets[name]
	}
	return b, m
}

func (p *program) step() {
	b, m := p.pick()
	switch key := p.key(); p.IntN(8) {
	case 0:
		p.expect("Get", b.Get([]byte(key)), m.value(key))
		p.expect("Sequence", b.Sequence(), m.sequence)
	case 1, 2, 3:
		p.walk(b, m)
	default:
		if p.tx.Writable() {
			p.write(b, m)
		}
	}
}

func (p *program) write(b *Bucket, m *model) {
	switch name, from, count := p.name(), p.IntN(100), p.IntN(60); p.IntN(12) {
	case 0, 1, 2, 3:
		b.FillPercent = []float64{0.1, 0.5, 1}[p.IntN(3)]
		for i := range count {
			p.put(b, m, fmt.Sprintf("%03d", from+i))
		}
	case 4, 5: // empties whole pages
		for i := range count {
			p.delete(b, m, fmt.Sprintf("%03d", from+i))
		}
	case 6:
		p.expect("DeleteBucket", b.DeleteBucket([]byte(name)), m.checkBucket(name))
		delete(m.buckets, name)
	case 7:
		_, err := b.CreateBucket([]byte(name))
		p.expect("CreateBucket", err, m.add(name, newModel()))
	case 8:
		p.move(b, m, name)
	case 9:
		if m != p.root {
			m.sequence++
			sequence, _ := b.NextSequence()
			p.expect("NextSequence", sequence, m.sequence)
		}
	default:
		p.put(b, m, p.key())
	}
}

func (p *program) put(b *Bucket, m *model, key string) {
	value := p.newValue()
	keyBuffer, buffer := []byte(key), append([]byte(nil), value...)
	p.expect("Put", b.Put(keyBuffer, buffer), m.put(key, value))
	clear(keyBuffer)
	clear(buffer)
}

func (p *program) delete(b *Bucket, m *model, key string) {
	p.expect("Delete", b.Delete([]byte(key)), m.delete(key))
}

func (p *program) move(b *Bucket, m *model, name string) {
	target, targetModel := p.pick()
	want := m.checkBucket(name)
	if want == nil && (targetModel == m || m.buckets[name].contains(targetModel)) {
		want = bolterrors.ErrSameBuckets
	} else if want == nil {
		want = targetModel.add(name, m.buckets[name])
	}
	if p.expect("MoveBucket", b.MoveBucket([]byte(name), target), want); want == nil {
		delete(m.buckets, name)
	}
}

// walk moves a cursor, mostly in one direction, and writes in between.
func (p *program) walk(b *Bucket, m *model) {
	c, position, isAtKey, goesBack := b.Cursor(), "", false, p.IntN(2) == 0
	deletes := p.tx.Writable() && p.IntN(3) == 0
	for i := range p.IntN(40) {
		keys, choice := m.keys(), p.IntN(16)
		if i == 0 {
			choice %= 3
		}
		var key, value []byte
		var index int
		switch {
		case choice == 0:
			key, value = c.First()
			position, isAtKey = "", false
		case choice == 1:
			key, value = c.Last()
			position, isAtKey, index = "", false, len(keys)-1
		case choice == 2:
			position, isAtKey = p.key(), false
			key, value = c.Seek([]byte(position))
			index, _ = slices.BinarySearch(keys, position)
		case goesBack != (choice == 3):
			key, value = c.Prev()
			index, _ = slices.BinarySearch(keys, position)
			index--
		default:
			key, value = c.Next()
			var found bool
			if index, found = slices.BinarySearch(keys, position); found && isAtKey {
				index++
			}
		}
		want := ""
		if index >= 0 && index < len(keys) {
			want, position, isAtKey = keys[index], keys[index], true
		}
		p.expect("the cursor", string(key), want)
		p.expect("the cursor's value", value, m.value(want))
		switch {
		case deletes && isAtKey:
			p.expect("Cursor.Delete", c.Delete(), m.delete(position))
		case p.tx.Writable() && p.IntN(10) == 0:
			p.put(b, m, p.key())
		}
	}
}

// storeWithPages is emptyCopy with a page size.
func storeWithPages(t *testing.T, pageSize int) *store {
	path := tempPath(t)
	plainUpdate(t, path, &bolt.Options{PageSize: pageSize, NoSync: true}, (&meta{Digest: new(digest)}).write)
	s, err := openStore(path)
	check(t, err)
	t.Cleanup(func() { check(t, s.close(t.Context())) })
	s.current.NoSync = true
	return s
}

// wantModel compares the file with a model, and its digest with its content.
func wantModel(t *testing.T, s *store, m *model) {
	t.Helper()
	if content, _ := inspectFile(t, s); content != m.String() {
		t.Fatalf("the file has\n%s\nwant\n%s", content, m)
	}
	check(t, databaseOf(s).Verify(t.Context()))
}

// modelApply runs the program of a seed, and rejects every fifth.
func modelApply(t *testing.T, m **model) applyFunc {
	return adapt(t, func(tx *Tx, seed uint64, _ copycat.Commit) (int, error) {
		next := (*m).clone()
		if _, err := runProgram(seed, tx, next); err != nil {
			t.Errorf("program %d: %v", seed, err)
		}
		if seed%5 == 0 {
			return 0, errRefused
		}
		*m = next
		return 0, nil
	})
}

func TestEveryResultIsThatOfAPlainModel(t *testing.T) {
	for seed := range uint64(long.Size(3, 200)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 1))
			s, m := storeWithPages(t, 1024<<random.IntN(3)), newModel()
			var reported Changes
			s.onChange = func(c Changes) { reported = c }
			for first := uint64(1); first < 120 && !t.Failed(); {
				seeds := make([]uint64, 1+random.IntN(1<<random.IntN(6)))
				for i := range seeds {
					seeds[i] = random.Uint64N(1 << 50)
				}
				before, changes := m, entryOf(t, first, seeds...)
				reported = Changes{}
				check(t, s.applyAll(changes, modelApply(t, &m)))
				for _, c := range changes {
					if errors.Is(c.outcome.rejection, ErrPanicked) {
						t.Fatal(c.outcome.rejection)
					}
				}
				wantModel(t, s, m)
				wantReported(t, reported, before, m)
				check(t, databaseOf(s).Read(t.Context(), copycat.LocalRead, func(tx *Tx) error {
					_, err := runProgram(random.Uint64(), tx, m)
					return err
				}))
				first += uint64(len(seeds))
			}
			restored := loneMachine(t, tempPath(t))
			check(t, restored.Restore(bytes.NewReader(newMachine(&replica{store: s}, copycat.Position{}, nil).loadedSnapshot(t))))
			wantModel(t, restored.store, m)
		})
	}
}

func (m *machine) loadedSnapshot(t *testing.T) []byte {
	m.loaded.Store(true)
	return m.snapshot(t)
}

func wantReported(t *testing.T, reported Changes, before, after *model) {
	t.Helper()
	old, now := before.flat(map[string]string{}), after.flat(map[string]string{})
	for _, key := range reported.Keys {
		delete(old, fmt.Sprint(key))
		delete(now, fmt.Sprint(key))
	}
	if !maps.Equal(old, now) {
		t.Fatalf("a change is not among the %d reported keys", len(reported.Keys))
	}
}

// Updates run on one state and commit on a later one. Each that commits must do what it would have done there.
func TestCommittedUpdateIsAsIfItHadRunAtItsCommit(t *testing.T) {
	type pending struct {
		seed     uint64
		results  []string
		envelope envelope
		basis    *model
	}
	overtaken, conflicts := 0, 0
	for seed := range uint64(long.Size(2, 100)) {
		random := rand.New(rand.NewPCG(seed, 3))
		s, twin, m := storeWithPages(t, 1024), storeWithPages(t, 4096), newModel()
		apply := (&dispatcher{queue: &claimQueue{}}).apply
		var waiting []pending
		for first := uint64(1); first < 100 && !t.Failed(); first++ {
			for range 1 + random.IntN(3) - len(waiting) {
				p := pending{seed: random.Uint64(), basis: m}
				a, err := (&updater{db: databaseOf(s), isCurrent: true, write: func(tx *Tx) (err error) {
					p.results, err = runProgram(p.seed, tx, m.clone())
					return err
				}}).run()
				check(t, errors.Join(err, a.err))
				p.envelope = encodeUpdate(claim{reads: a.reads}, a.sum, a.writes)
				waiting = append(waiting, p)
			}
			p, changes := waiting[0], entryOf(t, first, []byte(waiting[0].envelope))
			waiting = waiting[1:]
			check(t, s.applyAll(changes, apply))
			if changes[0].outcome.rejection != nil {
				if conflicts++; p.basis == m {
					t.Fatalf("seed %d: program %d has conflicted with nothing", seed, p.seed)
				}
				continue
			}
			if p.basis != m {
				overtaken++
			}
			m = m.clone()
			check(t, twin.update(func(o *overlay, _ *meta) error {
				results, err := runProgram(p.seed, newTx(o, applying), m)
				if !slices.Equal(results, p.results) {
					t.Errorf("seed %d: program %d has committed, but has read other data", seed, p.seed)
				}
				return err
			}))
			wantModel(t, s, m)
		}
	}
	if overtaken < 20 || conflicts < 20 {
		t.Errorf("only %d updates have committed on a later state, and %d have conflicted", overtaken, conflicts)
	}
}
