package kvstate

import (
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// collidingKeys returns n keys, in pairs with the same hash.
func collidingKeys(n int) (keys []string) {
	seen := map[uint32]int{}
	for i := 0; len(keys) < n; i++ {
		hash := hashKey(strconv.Itoa(i))
		if other, ok := seen[hash]; ok {
			keys = append(keys, strconv.Itoa(other), strconv.Itoa(i))
		}
		seen[hash] = i
	}
	return keys
}

// A table overwrites cells in place and indexes them twice. No clone may see that, and both indexes must agree.
func TestTablesAndClonesAreIndependent(t *testing.T) {
	t.Parallel()
	type pair struct {
		table Table
		model map[string]Record
	}
	keys := collidingKeys(8)
	for i := range 42 {
		keys = append(keys, strconv.Itoa(i))
	}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		pairs := []pair{{newTable(), map[string]Record{}}}
		var borrowers []func() // each checks its clone and releases it
		for step := range 2000 {
			p, key := pairs[random.IntN(2)*random.IntN(len(pairs))], keys[random.IntN(len(keys))]
			modelrig.Equal(t, p.table.Get(key) == p.model[key], true)
			if p.table.lookup != nil {
				_, r := p.table.intern([]byte(key))
				modelrig.Equal(t, r, p.model[key])
				modelrig.Equal(t, p.table.lookup.len(), len(p.model))
			}
			switch purging := step/500%2 == 1; {
			case random.IntN(100) == 0:
				pairs = append(pairs, pair{p.table.Clone(), maps.Clone(p.model)})
			case random.IntN(30) == 0:
				clone, release := pairs[0].table.borrow()
				then := maps.Clone(pairs[0].model)
				borrowers = append(borrowers, func() {
					modelrig.Equal(t, maps.Equal(maps.Collect(clone.Ascend(Span{})), then), true)
					release()
					release() // it must not count for another borrower
				})
			case len(borrowers) > 0 && random.IntN(20) == 0:
				i := random.IntN(len(borrowers))
				borrowers[i]()
				borrowers = slices.Delete(borrowers, i, i+1)
			case purging == (random.IntN(10) > 0):
				modelrig.Equal(t, p.table.Delete(key) == p.model[key], true)
				delete(p.model, key)
			default:
				r := NewRecord(Meta{Revision: uint64(max(0, step-random.IntN(100)))}, []byte(strconv.Itoa(step))) // a moved key has any revision
				modelrig.Equal(t, p.table.Set(key, r) == p.model[key], true)
				p.model[key] = r
			}
		}
		for _, p := range pairs {
			modelrig.Equal(t, maps.Equal(maps.Collect(p.table.Ascend(Span{})), p.model), true)
		}
	}
}

func TestCellsAreOverwrittenAgainAfterASnapshot(t *testing.T) {
	t.Parallel()
	_, closed := io.Pipe()
	modelrig.Is(t, closed.Close(), nil)
	for to, want := range map[io.Writer]error{io.Discard: nil, closed: io.ErrClosedPipe} {
		m := NewMachine()
		putsInPlace := func(key string) bool {
			before := m.Entries.find(key)
			m.Execute(copycat.Commit{}, &kvpb.Command{Writes: []*kvpb.Write{{Key: []byte(key), Value: make([]byte, 10_000)}}})
			return m.Entries.find(key) == before
		}
		putsInPlace("during")
		putsInPlace("after")
		write := modelrig.Must(base.NewReplica(base.Format{Kind: base.KV, Version: 1}, m).Capture())(t)
		modelrig.Equal(t, putsInPlace("during"), false)
		modelrig.Is(t, write(to), want)
		modelrig.Equal(t, putsInPlace("after"), true)
	}
}
