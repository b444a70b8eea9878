package wal

import (
	"bytes"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

const outlineSize = 10

func withOutlines(o *Options) {
	o.CacheBytes = 4 * (outlineSize + outlineOverhead)
	o.Outline = func(_ raftpb.EntryType, data []byte) []byte {
		if len(data) < 100 {
			return nil
		}
		return bytes.Clone(data[:outlineSize])
	}
}

func TestOutlinesAreOfTheCommittedLog(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		updates func(g uint64) []Update
		want    []Mark
	}{
		"small and uncommitted entries have none": {func(g uint64) []Update {
			return []Update{{Entries: entries(g, 3, 3, 1, 10)}, {Entries: entries(g, 4, 5, 1, 100), HardState: hard(1, 0, 4)}}
		}, []Mark{{1, 1}, {2, 1}, {4, 1}}},
		"an overwritten entry loses its own": {func(g uint64) []Update {
			return []Update{{Entries: entries(g, 2, 4, 2, 100), HardState: hard(2, 0, 4)}}
		}, []Mark{{1, 1}, {2, 2}, {3, 2}, {4, 2}}},
		"a compaction frees memory for later ones": {func(g uint64) []Update {
			return []Update{{Compact: &Mark{1, 1}}, {Entries: entries(g, 3, 9, 1, 100), HardState: hard(1, 0, 9)}}
		}, []Mark{{2, 1}, {3, 1}, {4, 1}, {5, 1}}},
		"a log that restarts has none": {func(uint64) []Update {
			return []Update{{Compact: &Mark{7, 2}, HardState: hard(2, 0, 7)}}
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, withOutlines)
			g, err := r.log.NewGroup()
			if err != nil {
				t.Fatal(err)
			}
			for _, u := range append([]Update{{Entries: entries(g, 1, 2, 1, 100), HardState: hard(1, 0, 1)}}, c.updates(g)...) {
				u.Group = g
				if err := r.try(u); err != nil {
					t.Fatal(err)
				}
			}
			r.reopen()
			isOf := func(o Outline, m Mark) bool {
				return o.Index == m.Index && o.Term == m.Term && bytes.Equal(o.Data, entry(g, m.Index, m.Term, outlineSize).Data)
			}
			if got := r.log.TakeOutlines(g); !slices.EqualFunc(got, c.want, isOf) {
				t.Errorf("got %v, want those of %v", got, c.want)
			}
			if got := r.log.TakeOutlines(g); len(got) > 0 {
				t.Errorf("the log has kept %v", got)
			}
		})
	}
}
