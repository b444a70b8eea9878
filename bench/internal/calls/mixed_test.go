//go:build system

package calls

import (
	"context"
	"strconv"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/load"
)

// countingStore is a map that counts its calls.
type countingStore struct {
	Store
	values     map[string][]byte
	uses       map[string]int
	puts, gets int
}

func (s *countingStore) Put(_ context.Context, _ int, key string, value []byte) error {
	s.values[key] = value
	s.uses[key]++
	s.puts++
	return nil
}

func (s *countingStore) Get(_ context.Context, _ int, key string) ([]byte, error) {
	s.uses[key]++
	s.gets++
	return s.values[key], nil
}

// The report takes half of the operations for updates.
func TestMixIsEvenAndSkewed(t *testing.T) {
	t.Parallel()
	const keys, rounds = 1000, 10_000
	store := &countingStore{values: map[string][]byte{}, uses: map[string]int{}}
	s := &system{store: store}
	for i := range keys {
		s.keys = append(s.keys, strconv.Itoa(i))
	}
	plan := load.Plan{Nodes: 1, Outstanding: 1, Payload: 16}
	do, err := s.prepare(t.Context(), Mixed, plan, 0)
	if err != nil || len(store.values) != keys {
		t.Fatalf("%d keys were written: %v", len(store.values), err)
	}
	for range 2 * rounds {
		if err := do(t.Context(), make([]byte, plan.Payload)); err != nil {
			t.Fatal(err)
		}
	}
	if store.gets != rounds || store.puts != keys+rounds {
		t.Errorf("%d gets and %d puts", store.gets, store.puts-keys)
	}
	if first, tenth := store.uses["0"], store.uses["9"]; first < 8*tenth || first > 13*tenth {
		t.Errorf("the first key was used %d times, and the tenth %d times", first, tenth)
	}
}
