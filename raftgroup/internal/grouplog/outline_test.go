package grouplog

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/crypt"
)

func TestOutlinesLeadToTheSameState(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("x", 2000)
	whole, outlined, log := newTestState(), newTestState(), newMemLog()
	opening := log.add(openRecord(t, 1, nodeN(1), 1))
	mustApply(t, whole, opening)
	mustApply(t, outlined, opening)
	var buf []byte
	for _, data := range [][]byte{
		EncodeBatch(nil, 1, 1, 0, items(large, large)),
		EncodeBatch(nil, 1, 2, 0, append(items(large, "a"), Item{void: true})), // it repeats a change
		EncodeBatch(nil, 1, 9, 0, items(large)),                                // after a gap
		EncodeBatch(nil, 1, 5, 0, items(large, "", large, large)),
	} {
		StampClock(data, int64(len(data)))
		e, outline := log.add(data), Outline(raftpb.EntryNormal, data)
		if err := CheckEntry(outline); !errors.Is(err, ErrMalformedEntry) {
			t.Errorf("an outline passes for an entry: %v", err)
		}
		buf = ExpandOutline(buf, outline)
		want, got := mustApply(t, whole, e), mustApply(t, outlined, &raftpb.Entry{Index: e.Index, Term: e.Term, Data: buf})
		if got.Verdict != want.Verdict || encoded(t, outlined) != encoded(t, whole) {
			t.Fatalf("entry %d leads to %+v, want %+v", e.GetIndex(), outlined, whole)
		}
	}
}

func TestOutlineKeepsTheKeyOfAnEncryptedBatch(t *testing.T) {
	t.Parallel()
	trailer := bytes.Repeat([]byte{7}, crypt.TrailerBytes)
	data := slices.Concat(EncodeBatch(nil, 1, 1, 0, []Item{{Payload: make([]byte, 2000)}}), trailer)
	data[2] |= flagSealed
	if got := ExpandOutline(nil, Outline(raftpb.EntryNormal, data)); !bytes.Equal(got, data) {
		t.Error("the header or the trailer differs")
	}
}

func TestOnlyLargeValidBatchesHaveOutlines(t *testing.T) {
	t.Parallel()
	large := EncodeBatch(nil, 1, 1, 0, []Item{{Payload: make([]byte, 2000)}})
	for name, outline := range map[string][]byte{
		"a small batch":       Outline(raftpb.EntryNormal, EncodeBatch(nil, 1, 1, 0, items("abc"))),
		"a truncated batch":   Outline(raftpb.EntryNormal, large[:1500]),
		"another kind":        Outline(raftpb.EntryNormal, slices.Concat([]byte{EntryVersion, byte(KindBase)}, large[2:])),
		"a membership change": Outline(raftpb.EntryConfChangeV2, large),
	} {
		if outline != nil {
			t.Errorf("%s has an outline", name)
		}
	}
}
