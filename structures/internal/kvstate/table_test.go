package kvstate

import (
	"maps"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// A table overwrites cells in place and indexes them twice. No clone may see that, and both indexes must agree.
func TestTablesAndClonesAreIndependent(t *testing.T) {
	t.Parallel()
	type pair struct {
		table Table
		model map[string]*Record
	}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		pairs := []pair{{newTable(), map[string]*Record{}}}
		for step := range 2000 {
			p, key := pairs[random.IntN(2)*random.IntN(len(pairs))], strconv.Itoa(random.IntN(50))
			modelrig.Equal(t, p.table.Get(key) == p.model[key], true)
			switch purging := step/500%2 == 1; {
			case random.IntN(100) == 0:
				pairs = append(pairs, pair{p.table.Clone(), maps.Clone(p.model)})
			case purging == (random.IntN(10) > 0):
				modelrig.Equal(t, p.table.Delete(key) == p.model[key], true)
				delete(p.model, key)
			default:
				r := new(Record)
				modelrig.Equal(t, p.table.Set(key, r) == p.model[key], true)
				p.model[key] = r
			}
		}
		for _, p := range pairs {
			modelrig.Equal(t, maps.Equal(maps.Collect(p.table.Ascend(Span{})), p.model), true)
		}
	}
}
