package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/copycat-replication/copycat"
)

// change is what the log carries, and what a watcher receives.
type change struct {
	Op    string // "put", "delete" or "expire"
	Key   string
	Value []byte
	TTL   time.Duration
}

type item struct {
	Value   []byte
	Expires time.Time // zero: never
}

type state struct {
	Items map[string]item
	Wake  time.Time // no key expires before this
}

type store struct {
	sub  *copycat.Subscription
	feed *copycat.Feed[change]

	unknown error // set once this copy has dropped data that it does not know

	mu sync.RWMutex // guards state against readers
	state
}

func newStore() *store {
	return &store{feed: copycat.NewFeed[change](1024), state: state{Items: map[string]item{}}}
}

func (s *store) ApplyCommit(c copycat.Commit, changes [][]byte) (versions []any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, data := range changes {
		var ch change
		err := json.Unmarshal(data, &ch)
		if err == nil {
			s.apply(c, ch)
		}
		s.unknown = cmp.Or(s.unknown, err, unknownIn[change](data))
		versions = append(versions, c.Serial()) // for the writer; it never repeats, not even after an undo
		c.First++
	}
	return versions
}

func (s *store) apply(c copycat.Commit, ch change) {
	switch ch.Op {
	case "put":
		it := item{Value: ch.Value}
		if ch.TTL > 0 {
			it.Expires = c.Time.Add(ch.TTL)
			s.wakeBy(it.Expires)
		}
		s.Items[ch.Key] = it
	case "delete", "expire":
		if _, exists := s.Items[ch.Key]; !exists {
			return
		}
		delete(s.Items, ch.Key)
	default:
		s.unknown = fmt.Errorf("unknown operation %q", ch.Op)
		return
	}
	s.feed.Publish(c, ch)
}

// unknownIn returns an error unless T can hold all of data.
func unknownIn[T change | state](data []byte) error {
	strict := json.NewDecoder(bytes.NewReader(data))
	strict.DisallowUnknownFields()
	return strict.Decode(new(T))
}

// Apply completes the StateMachine interface. CopyCat calls ApplyCommit instead.
func (s *store) Apply(uint64, [][]byte) []any { return nil }

func (s *store) NextDeadline() time.Time { return s.Wake }

func (s *store) OnTimer(c copycat.Commit) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Wake = time.Time{}
	for _, key := range slices.Sorted(maps.Keys(s.Items)) { // the same order on every copy
		if at := s.Items[key].Expires; at.After(c.Time) {
			s.wakeBy(at)
		} else if !at.IsZero() {
			s.apply(c, change{Op: "expire", Key: key})
		}
	}
}

func (s *store) wakeBy(at time.Time) {
	if s.Wake.IsZero() || at.Before(s.Wake) {
		s.Wake = at
	}
}

func (s *store) Capture() (func(io.Writer) error, error) {
	if s.unknown != nil {
		return nil, s.unknown // CopyCat asks another copy
	}
	captured := state{Items: maps.Clone(s.Items), Wake: s.Wake}
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(captured) }, nil
}

func (s *store) Restore(from io.Reader) error {
	data, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	if len(data) == 0 { // the empty state
		data = []byte("{}")
	}
	restored := state{Items: map[string]item{}}
	if err := json.Unmarshal(data, &restored); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.state, s.unknown = restored, unknownIn[state](data)
	return nil
}

func open(ctx context.Context, cc copycat.CopyCat) (s *store, err error) {
	s = newStore()
	s.sub, err = copycat.SubscribeWith(ctx, cc, copycat.NamedID("tutorial"), s, copycat.WithFeed(s.feed))
	return s, err
}

// write returns the change's version, once a majority has it on disk and this copy has applied it.
func (s *store) write(ctx context.Context, ch change) (version uint64, err error) {
	if !utf8.ValidString(ch.Key) { // JSON would alter it
		return 0, fmt.Errorf("key %q is not UTF-8", ch.Key)
	}
	data, err := json.Marshal(ch)
	if err != nil {
		return 0, err
	}
	result, err := s.sub.Propose(ctx, data)
	version, _ = result.(uint64)
	return version, err
}

// get sees every write that completed before it, on any node.
func (s *store) get(ctx context.Context, key string) (value string, found bool, err error) {
	if err := s.sub.Read(ctx, copycat.Linearizable); err != nil {
		return "", false, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	it, found := s.Items[key]
	return string(it.Value), found, nil
}
