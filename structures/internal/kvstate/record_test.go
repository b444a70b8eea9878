package kvstate

import (
	"math/rand/v2"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

func TestRecordKeepsAnyNumbersAndValue(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	number := func() uint64 { return random.Uint64() >> random.IntN(65) }
	modelrig.Equal(t, NewRecord(Meta{}, nil) == Absent, false)
	modelrig.Equal(t, Absent.Meta(), Meta{})
	for range 2000 {
		meta := Meta{number(), number(), number(), int64(number()), copycat.SessionID(number()), number()}
		value := modelrig.Bytes(random, random.IntN(1<<random.IntN(16)))
		r := NewRecord(meta, value)
		modelrig.Equal(t, r.Meta(), meta)
		modelrig.Equal(t, r.Revision(), meta.Revision)
		modelrig.Equal(t, r.Value(), string(value))
		loaded := LoadRecord(r.Store(&kvpb.Entry{}))
		modelrig.Equal(t, loaded.Meta(), meta)
		modelrig.Equal(t, loaded.Value(), string(value))
		meta.Expires = int64(number())
		renewed := share(loaded.withDeadline(meta.Expires), r)
		modelrig.Equal(t, renewed.Meta(), meta)
		modelrig.Equal(t, renewed.data, r.data)
	}
}

func TestCachedHashLeavesTheDigestUnchanged(t *testing.T) {
	for _, size := range []int{0, cacheHashFrom - 1, cacheHashFrom, 500_000} {
		value := make([]byte, size)
		r := NewRecord(Meta{Revision: 3, Created: 1, Version: 2}, value).withDeadline(9)
		var u unpacked
		u.unpack(r)
		modelrig.Equal(t, u.digest("k"), base.Hash("k", value, 3, 1, 2, 9, 0))
		modelrig.Equal(t, u.cachedHash != 0, size >= cacheHashFrom)
	}
}
