package kvstate

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// A watcher gets its events in their order, and examines few others, whatever a revision's size and order of keys.
func TestSplitRevisionCostsWhatTheSpanHolds(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	key := func() string { return fmt.Sprintf("%04d", random.IntN(3000)) }
	m, sizes := NewMachine(), []int{1, orderFrom - 1, orderFrom, orderFrom + 1, 2, 500, 5000}
	for _, size := range sizes {
		cmd := &kvpb.Command{}
		for range size {
			cmd.Writes = append(cmd.Writes, &kvpb.Write{Key: []byte(key())})
		}
		m.Execute(copycat.Commit{}, cmd)
	}
	sizes = append(sizes, m.Execute(copycat.Commit{}, &kvpb.Command{Writes: []*kvpb.Write{{Type: kvpb.Write_DELETE_RANGE}}}).Deleted)
	for range 100 {
		span := Span{Start: key()}
		span.End = []string{span.Start + "\x00", span.Start[:3] + "z", key(), ""}[random.IntN(4)]
		inSpan := func(events []Event) []Event {
			return slices.DeleteFunc(slices.Clone(events), func(e Event) bool { return !span.Contains(e.Key) })
		}
		events := m.History.Events
		for _, size := range sizes {
			candidates, rest := SplitRevision(events, span)
			want := inSpan(events[:size])
			modelrig.Equal(t, slices.Equal(inSpan(candidates), want), true)
			modelrig.Equal(t, len(rest), len(events)-size)
			if len(candidates) >= orderFrom && len(candidates) > 8*len(want) {
				t.Fatalf("%d candidates for the %d events in %q", len(candidates), len(want), span)
			}
			events = rest
		}
	}
}
