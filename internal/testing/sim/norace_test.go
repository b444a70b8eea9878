//go:build system && !race

package sim

import (
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

func defaultSeeds() uint64 { return long.Seeds[uint64](2, 20) }

func skipRaced(*testing.T) {}
