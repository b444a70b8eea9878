//go:build !race

package sim

import "testing"

const defaultSeeds = 20

func skipRaced(*testing.T) {}
