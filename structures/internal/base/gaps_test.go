package base_test

import (
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

func TestGaps(t *testing.T) {
	// The numbers are 1, 2, 20, 21, 30 and so on. One epoch issued none, and one had a floor that was too low.
	gaps := base.Gaps{}.Skip(3, 10).Skip(10, 20).Skip(22, 22).Skip(22, 30)
	modelrig.Equal(t, modelrig.Must(base.DecodeGaps(gaps.Encode()))(t), gaps)
	for cursor, want := range map[uint64][2]uint64{1: {1, 1}, 2: {2, 2}, 3: {20, 3}, 10: {20, 3}, 20: {20, 3}, 21: {21, 4}, 22: {30, 5}, 31: {31, 6}} {
		next, lost := gaps.Resolve(cursor)
		modelrig.Equal(t, lost, false)
		modelrig.Equal(t, [2]uint64{next, gaps.Rank(cursor)}, want)
		modelrig.Equal(t, gaps.Number(gaps.Rank(cursor)), next)
	}
	for cursor, want := range map[uint64]uint64{4: 20, 9: 20, 11: 20, 19: 20, 23: 30, 29: 30} {
		next, lost := gaps.Resolve(cursor)
		modelrig.Equal(t, lost, true)
		modelrig.Equal(t, next, want)
	}
	for _, bounds := range [][]uint64{{1}, {2, 1}, {1, 5, 4, 6}} {
		modelrig.Equal(t, modelrig.Err(base.DecodeGaps(bounds)) != nil, true)
	}
}
