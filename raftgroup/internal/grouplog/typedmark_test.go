package grouplog

import (
	"bytes"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/internal/grouppb"
)

// Builds that ignore the mark must deliver the same changes, and reach the same state.
func TestTypedMarkChangesNothingElse(t *testing.T) {
	t.Parallel()
	batch := EncodeBatch(nil, 1, 1, 0, items("x"))
	markedBatch := bytes.Clone(batch)
	MarkTyped(markedBatch)
	play := func(entry []byte) (*Cursor, []string) {
		log := newMemLog()
		log.add(openRecord(t, 1, nodeN(1), 1))
		StampVerified(entry, 7)
		log.add(entry)
		c := &Cursor{State: newTestState()}
		return c, drain(t, c, reader{log: log}, 2)
	}
	for name, entries := range map[string][2][]byte{
		"a change": {batch, markedBatch},
		"a record": {record(t, KindTick, &grouppb.Tick{}), TypedRecord()},
	} {
		plain, want := play(entries[0])
		marked, got := play(entries[1])
		if plain.PassedTyped || !marked.PassedTyped {
			t.Errorf("%s: the cursor has passed a mark: %t without one, and %t with one", name, plain.PassedTyped, marked.PassedTyped)
		}
		if !slices.Equal(got, want) || !bytes.Equal(marked.State.Encode(), plain.State.Encode()) {
			t.Errorf("%s: the mark has changed the state, or the deliveries from %v to %v", name, want, got)
		}
	}
}
