package base

import (
	"testing"

	"github.com/copycat-replication/copycat/structures"
)

// Version 4 ends the rollback to release 0.10, so every value that 0.10 accepts must do without it.
func TestOnlyAValueOverTheDefaultLimitNeedsVersion4(t *testing.T) {
	t.Parallel()
	for size, want := range map[int]byte{0: V1, structures.MaxValueBytes: V1, structures.MaxValueBytes + 1: V4} {
		if got := VersionFor(make([]byte, size)); got != want {
			t.Errorf("a value of %d bytes needs version %d, want %d", size, got, want)
		}
	}
}
