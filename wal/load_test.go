package wal

import "testing"

func TestLoad(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		batches [][]uint64 // their groups; none: the queue was empty
		busy    bool
	}{
		"one change after the other": {[][]uint64{{1}, {}, {1}, {}, {1}, {1, 1}, {1}}, false},
		"without a pause":            {[][]uint64{{1}, {1}, {1}, {1}, {1}}, true},
		"groups in turn":             {[][]uint64{{1}, {}, {2}}, true},
		"groups together":            {[][]uint64{{1}, {}, {2, 1}}, true},
		"calm again":                 {[][]uint64{{1}, {2}, {1}, {2}, {}, {2}}, false},
	} {
		var l load
		for _, groups := range c.batches {
			var batch []queued
			for _, g := range groups {
				batch = append(batch, queued{update: &Update{Group: g}})
			}
			l.note(batch)
		}
		if l.isBusy() != c.busy {
			t.Errorf("%s: busy is %t", name, !c.busy)
		}
	}
}
