package grouplog

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/grouppb"
)

// historyOf reads a log such as "1 1a 2": each entry is a one-digit term and its data.
func historyOf(log string) TermHistory {
	h := HistoryAt(0, 0)
	for i, e := range strings.Fields(log) {
		h.Append([]*raftpb.Entry{{Index: new(uint64(i + 1)), Term: new(uint64(e[0] - '0')), Data: []byte(e[1:])}})
	}
	return h
}

func TestTermHistoryConflict(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, a, b             string
		commitA, commitB, want uint64
	}{
		{"a prefix", "1 1a", "1 1a 1b 2", 2, 4, 0},
		{"an uncommitted tail", "1 1a 1b", "1 1a 2 2c", 2, 4, 0},
		{"an uncommitted tail of a later term", "1 1a 3 3b", "1 1a 2 2c 4", 2, 5, 0},
		{"committed twice", "1 1a 1b", "1 1a 2 2c", 3, 4, 3},
		{"one term, two leaders", "1 2 2a", "1 2 2b", 1, 1, 3},
		{"one term, two beginnings", "1 2 2a", "1 1b 2", 1, 1, 2},
	} {
		a, b := historyOf(c.a), historyOf(c.b)
		if ab, ba := a.Conflict(c.commitA, b, c.commitB), b.Conflict(c.commitB, a, c.commitA); ab != c.want || ba != c.want {
			t.Errorf("%s: conflict at %d and %d, want %d", c.name, ab, ba, c.want)
		}
	}
	if at := historyOf("1 3").Conflict(2, HistoryAt(9, 2), 9); at != 9 {
		t.Errorf("a later snapshot of an earlier term: conflict at %d, want 9", at)
	}
	seeded := HistoryAt(4, 2)
	seeded.Inherit(historyOf("1 1a 2 2c 2d"))
	if want := historyOf("1 1a 2 2c"); !slices.Equal(seeded, want) {
		t.Errorf("inherited %v, want %v", seeded, want)
	}
	disordered := &grouppb.TermHistory{Spans: []*grouppb.TermHistory_Span{{Term: 2, First: 1, Last: 2}, {Term: 1, First: 3, Last: 3}}}
	if _, err := DecodeTermHistory(disordered); !errors.Is(err, ErrMalformedEntry) {
		t.Errorf("terms out of order: %v", err)
	}
}

// TestTermHistoryOfCorrectLogs: logs that a correct Raft could leave never conflict, however they were
// truncated, seeded and delayed. Each term's leader continues from any log that has the committed entries.
func TestTermHistoryOfCorrectLogs(t *testing.T) {
	t.Parallel()
	type replica struct {
		history TermHistory
		commit  uint64
	}
	for seed := range uint64(10) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		var log []*raftpb.Entry
		var seen []replica
		h, commit := HistoryAt(0, 0), 0
		for term := range uint64(2 * MaxTerms) {
			log = log[:commit+rnd.IntN(len(log)-commit+1)]
			from := len(log)
			for i := range 1 + rnd.IntN(4) {
				e := &raftpb.Entry{Index: new(uint64(len(log) + 1)), Term: new(term + 1)}
				if i > 0 && rnd.IntN(3) > 0 {
					e.Data = fmt.Append(nil, rnd.Uint64())
				}
				log = append(log, e)
			}
			h.Append(log[from:])
			commit += rnd.IntN(len(log) - commit + 1)
			decoded, err := DecodeTermHistory(h.Encode(0))
			if err != nil || !slices.Equal(decoded, h) {
				t.Fatalf("seed %d: %v decodes as %v, %v", seed, h, decoded, err)
			}
			seen = append(seen, replica{decoded, uint64(commit)})
			if commit > 0 {
				seeded := HistoryAt(uint64(commit), log[commit-1].GetTerm())
				seeded.Inherit(seen[rnd.IntN(len(seen))].history)
				seeded.Append(log[commit:])
				seen = append(seen, replica{seeded, uint64(commit)})
			}
		}
		for range 500 {
			a, b := seen[rnd.IntN(len(seen))], seen[rnd.IntN(len(seen))]
			if at := a.history.Conflict(a.commit, b.history, b.commit); at != 0 {
				t.Fatalf("seed %d: conflict at %d between %v and %v", seed, at, a, b)
			}
		}
	}
}

func TestSharedPrefixNeedsEqualMarks(t *testing.T) {
	common := TermSpan{Term: 2, First: 1, Last: 10, MarkIndex: 2, Mark: 7}
	longer := TermSpan{Term: 2, First: 1, Last: 14, MarkIndex: 2, Mark: 7}
	unmarked := TermSpan{Term: 2, First: 1, Last: 10}
	rebuilt := TermSpan{Term: 3, First: 11, Last: 30, MarkIndex: 11, Mark: 8}
	elected := TermSpan{Term: 3, First: 11, Last: 20, MarkIndex: 11, Mark: 9}
	for name, c := range map[string]struct {
		survivor, old TermHistory
		want          uint64
	}{
		"a prefix":                     {TermHistory{longer}, TermHistory{common}, 10},
		"the old log went on":          {TermHistory{common, rebuilt}, TermHistory{longer}, 10},
		"one term with two leaders":    {TermHistory{common, rebuilt}, TermHistory{common, elected}, 10},
		"unknown marks prove nothing":  {TermHistory{unmarked}, TermHistory{unmarked}, 0},
		"the shared term is forgotten": {TermHistory{rebuilt}, TermHistory{common}, 0},
		"no history":                   {TermHistory{common}, nil, 0},
	} {
		if got := c.survivor.SharedPrefix(c.old); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
