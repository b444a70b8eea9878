package eventlog

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// Values end before, at and after the ends of chunks. Clones and values that were read must outlast any change.
func TestRecordsAgainstModel(t *testing.T) {
	rig.Seeds(t, func(t *testing.T, seed uint64) {
		const chunk = 8
		random := rand.New(rand.NewPCG(seed, 0))
		rs := records{entries: tape[entry]{chunkLen: 3}, values: tape[byte]{chunkLen: chunk}}
		clone := rs.clone()
		var model, then, read []record
		for offset := range uint64(500) {
			if len(model) > 0 && random.IntN(2) == 0 {
				rs.dropOldest()
				model = model[1:]
			} else {
				model = append(model, record{offset, random.Int64(), rig.Bytes(random, random.IntN(3*chunk))})
				rs.push(model[len(model)-1])
			}
			from, end := offset-random.Uint64N(20), offset+1-random.Uint64N(5)
			want := slices.DeleteFunc(slices.Clone(model), func(r record) bool { return r.offset < from || r.offset >= end })
			rig.Equal(t, slices.Collect(rs.between(from, end)), want)
			rig.Equal(t, rs.size(), sizeOf(model))
			if unused := len(rs.values.chunks)*chunk - int(rs.values.end-rs.values.start); unused >= 2*chunk {
				t.Fatalf("%d bytes of the chunks are unused", unused)
			}
			if offset%25 == 0 {
				rig.Equal(t, slices.Collect(clone.between(0, math.MaxUint64)), then)
				rig.Equal(t, read, then)
				clone, then, read = rs.clone(), model, slices.Collect(rs.between(0, math.MaxUint64))
			}
		}
	})
}
