package kv

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

type entries map[string]Entry[string]

func (e entries) list(s Span) (found []Entry[string]) {
	for _, key := range slices.Sorted(maps.Keys(e)) {
		if s.Start <= key && (key < s.End || s.End == "") {
			found = append(found, e[key])
		}
	}
	return found
}

type change struct {
	kind          EventType
	revision      uint64
	before, after Entry[string]
}

// model is the specification: a Go map and a list of all changes.
type model struct {
	entries  entries
	changes  []change
	revision uint64
}

func (m *model) remove(revision uint64, kind EventType, doomed ...Entry[string]) {
	for _, e := range doomed {
		delete(m.entries, e.Key)
		m.revision, m.changes = revision, append(m.changes, change{kind: kind, revision: revision, before: e})
	}
}

// at replays the changes up to a revision.
func (m *model) at(revision uint64) entries {
	then := entries{}
	for _, c := range m.changes {
		switch {
		case c.revision > revision:
		case c.kind == EventPut:
			then[c.after.Key] = c.after
		default:
			delete(then, c.before.Key)
		}
	}
	return then
}

func (m *model) write(c copycat.Commit, writes []*kvpb.Write) {
	revision := m.revision + 1
	for _, w := range writes {
		switch key := string(w.Key); w.Type {
		case kvpb.Write_DELETE:
			m.remove(revision, EventDelete, m.entries.list(Key(key))...)
		case kvpb.Write_DELETE_RANGE:
			m.remove(revision, EventDelete, m.entries.list(Span{key, string(w.End)})...)
		default:
			old := m.entries[key]
			e := Entry[string]{Key: key, Value: string(w.Value), Revision: revision, CreateRevision: cmp.Or(old.CreateRevision, revision), Version: old.Version + 1}
			if w.Ttl != 0 {
				e.Expires = c.Time.Add(time.Duration(w.Ttl))
			}
			if w.Session {
				e.Session = c.Session
			}
			m.entries[key] = e
			m.revision, m.changes = revision, append(m.changes, change{EventPut, revision, old, e})
		}
	}
}

// offline is a Map without a subscription.
func offline(t testing.TB) *Map[string] {
	values, err := base.NewValues[string](nil)
	check(t, err)
	state := kvstate.NewMachine()
	handle := new(base.Handle[kvstate.Outcome])
	handle.Replica = base.NewReplica(format, state)
	return &Map[string]{values: values, store: store{handle: handle, state: state}}
}

func offlineView(m *Map[string]) *View[string] {
	return &View[string]{m, m.state.Entries.Clone(), m.state.Revision}
}

const modelHistory = 12

// trial drives the model and two copies. The second is often rebuilt from an older snapshot and the log.
type trial struct {
	*rand.Rand
	t      *testing.T
	model  model
	copies [2]*Map[string]
	now    time.Time

	snapshot func(io.Writer) error
	log      []func(*Map[string]) // since the snapshot
	pending  []func()             // commits of prepared transactions
	verdicts map[bool]int
}

func TestModel(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for seed := range long.Size(uint64(10), 100) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := &trial{
				Rand: rand.New(rand.NewPCG(seed, 0)), t: t, model: model{entries: entries{}},
				copies: [2]*Map[string]{offline(t), offline(t)}, now: time.Unix(1e9, 0), verdicts: map[bool]int{},
			}
			r.commit(&kvpb.Command{Retention: &kvpb.Retention{Events: modelHistory, Bytes: 1 << 20}}, true)
			steps := []func(){r.batch, r.batch, r.batch, r.begin, r.finish, r.finish, r.tick, r.endSession, r.restore}
			for range 600 {
				steps[r.IntN(len(steps))]()
				r.compare()
			}
			if r.verdicts[true] == 0 || r.verdicts[false] == 0 {
				t.Errorf("want transactions that commit and that conflict, got %v", r.verdicts)
			}
		})
	}
}

func (r *trial) key() string {
	const alphabet = "\x00ab\xff"
	return string([]byte{alphabet[r.IntN(4)], alphabet[r.IntN(4)]})[:1+r.IntN(2)]
}

func (r *trial) span() Span {
	return []Span{Key(r.key()), Prefix(r.key()), {r.key(), r.key()}, {End: r.key()}, {}}[r.IntN(5)]
}

func (r *trial) everywhere(do func(*Map[string])) {
	r.log = append(r.log, do)
	for _, m := range r.copies {
		do(m)
	}
}

func (r *trial) commit(cmd *kvpb.Command, want bool) {
	c := copycat.Commit{Time: r.now, Session: copycat.SessionID(1 + r.IntN(3))}
	if want {
		r.model.write(c, cmd.Writes)
	}
	data, err := format.Command(cmd)
	check(r.t, err)
	revision := r.model.revision
	r.everywhere(func(m *Map[string]) {
		lent := slices.Clone(data)
		defer clear(lent) // as the engine may, because the state machine borrows it
		if got := m.handle.ApplyCommit(c, [][]byte{lent})[0].(*kvstate.Outcome); got.Applied != want || got.Revision != revision {
			r.t.Fatalf("%v: got %+v, want %v at revision %d", cmd, got, want, revision)
		}
	})
}

func (r *trial) batch() {
	b, holds := r.copies[0].Batch(), true
	for range 1 + r.IntN(3) {
		switch key, n := r.key(), r.IntN(20); {
		case n == 0:
			b.DeleteRange(r.span())
		case n < 4:
			b.Delete(key)
		case n < 8:
			off := r.Uint64N(2)
			b.Require(key, r.model.entries[key].Revision+off)
			holds = holds && off == 0
		default:
			ttl := WithTTL(time.Duration(1+r.IntN(5)) * time.Second)
			b.Put(key, strconv.Itoa(r.IntN(9)), [][]PutOption{nil, {ttl}, {WithSession()}, {ttl, WithSession()}}[r.IntN(4)]...)
		}
	}
	r.commit(&b.cmd, holds)
}

// begin prepares a transaction. It must commit exactly if everything it read is unchanged by then.
func (r *trial) begin() {
	then, own, written := maps.Clone(r.model.entries), maps.Clone(r.model.entries), map[string]bool{}
	var read []Span
	cmd, err := prepare(offlineView(r.copies[1]), func(tx *Txn[string]) (err error) {
		for range 1 + r.IntN(5) {
			switch key := r.key(); r.IntN(4) {
			case 0:
				own[key], written[key] = Entry[string]{Key: key, Value: "txn"}, true
				err = errors.Join(err, tx.Put(key, "txn"))
			case 1:
				delete(own, key)
				written[key] = true
				err = errors.Join(err, tx.Delete(key))
			case 2:
				got, _ := tx.Get(key)
				equal(r.t, got, own[key])
				if !written[key] {
					read = append(read, Key(key))
				}
			default:
				span, limit := r.span(), 1+r.IntN(4)
				want := own.list(span)
				got := take(r.t, tx.Range(span), limit)
				if len(want) >= limit {
					want, span.End = want[:limit], want[limit-1].Key+"\x00"
				}
				same(r.t, got, want)
				read = append(read, span)
			}
		}
		return err
	})
	check(r.t, err)
	equal(r.t, len(cmd.GetWrites()), len(written))
	if cmd == nil {
		return
	}
	r.pending = append(r.pending, func() {
		valid := !slices.ContainsFunc(read, func(s Span) bool { return !slices.Equal(then.list(s), r.model.entries.list(s)) })
		r.verdicts[valid]++
		r.commit(cmd, valid)
		for key := range written {
			if valid {
				equal(r.t, r.model.entries[key].Value, own[key].Value)
			}
		}
	})
}

func (r *trial) finish() {
	if len(r.pending) > 0 {
		r.pending[0]()
		r.pending = r.pending[1:]
	}
}

func (r *trial) tick() {
	r.now = r.now.Add(time.Second)
	due := slices.DeleteFunc(r.model.entries.list(Span{}), func(e Entry[string]) bool { return !e.Expires.Equal(r.now) })
	r.model.remove(r.model.revision+1, EventExpire, due...)
	c := copycat.Commit{Time: r.now}
	r.everywhere(func(m *Map[string]) {
		equal(r.t, m.handle.NextDeadline().Equal(c.Time), len(due) > 0)
		m.handle.OnTimer(c)
	})
}

func (r *trial) endSession() {
	c := copycat.Commit{Time: r.now, Session: copycat.SessionID(1 + r.IntN(3))}
	how := []copycat.SessionChange{copycat.SessionOpened, copycat.SessionClosed, copycat.SessionExpired}[r.IntN(3)]
	if how != copycat.SessionOpened {
		bound := slices.DeleteFunc(r.model.entries.list(Span{}), func(e Entry[string]) bool { return e.Session != c.Session })
		r.model.remove(r.model.revision+1, EventExpire, bound...)
	}
	r.everywhere(func(m *Map[string]) { m.handle.OnSession(c, how) })
}

func (r *trial) restore() {
	m := r.copies[1]
	if r.snapshot != nil {
		var data bytes.Buffer
		check(r.t, r.snapshot(&data))
		if m.handle.Restore(bytes.NewReader(data.Bytes()[:4+r.IntN(data.Len()-4)])) == nil {
			r.t.Fatal("restored a truncated snapshot")
		}
		r.compare()
		check(r.t, m.handle.Restore(&data))
		for _, do := range r.log {
			do(m)
		}
	}
	var err error
	r.snapshot, err = r.copies[r.IntN(2)].handle.Capture()
	check(r.t, err)
	r.log = nil
}

func (r *trial) compare() {
	same(r.t, r.copies[0].handle.StateDigest(), r.copies[1].handle.StateDigest())
	from := max(r.model.revision, 12) - r.Uint64N(12)
	first, _ := slices.BinarySearchFunc(r.model.changes, from, func(c change, n uint64) int { return cmp.Compare(c.revision, n) })
	want := r.model.changes[first:]
	for _, m := range r.copies {
		v, span := offlineView(m), r.span()
		equal(r.t, v.Revision(), r.model.revision)
		same(r.t, take(r.t, v.Range(Span{}), all), r.model.entries.list(Span{}))
		backward := take(r.t, v.Backward(span), all)
		slices.Reverse(backward)
		same(r.t, backward, r.model.entries.list(span))

		events, err := since(m.state.History, m.state.Revision, from)
		past, pastErr := m.entriesAt(r.t.Context(), from-1)
		if len(want) > modelHistory && from < r.model.revision {
			wantError(r.t, err, ErrCompacted)
			wantError(r.t, pastErr, ErrCompacted)
			continue
		}
		if from-1 > r.model.revision {
			wantError(r.t, pastErr, structures.ErrInvalid)
		} else {
			check(r.t, pastErr)
			same(r.t, take(r.t, (&View[string]{m, past, from - 1}).Range(Span{}), all), r.model.at(from-1).list(Span{}))
		}
		var got []change
		for _, e := range events {
			before, _ := m.entry(e.Key, e.Before)
			after, _ := m.entry(e.Key, e.After)
			got = append(got, change{EventType(e.Kind), e.Revision, before, after})
		}
		same(r.t, got, want)
	}
}
