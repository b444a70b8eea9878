package kvstate

import (
	"math/rand/v2"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestRecordKeepsAnyNumbersAndValue(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	number := func() uint64 { return random.Uint64() >> random.IntN(65) }
	modelrig.Equal(t, NewRecord(Meta{}, nil) == Absent, false)
	modelrig.Equal(t, Absent.Meta(), Meta{})
	for range 2000 {
		meta := Meta{number(), number(), number(), int64(number()), copycat.SessionID(number()), number()}
		value := modelrig.Bytes(random, random.IntN(5))
		r := NewRecord(meta, value)
		modelrig.Equal(t, r.Meta(), meta)
		modelrig.Equal(t, r.Revision(), meta.Revision)
		modelrig.Equal(t, r.Value(), string(value))
		modelrig.Equal(t, LoadRecord(r.Store(&kvpb.Entry{})), r)
		meta.Expires = int64(number())
		modelrig.Equal(t, r.withDeadline(meta.Expires), NewRecord(meta, value))
	}
}
