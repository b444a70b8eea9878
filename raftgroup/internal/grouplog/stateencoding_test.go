package grouplog

import (
	"errors"
	"reflect"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
)

func TestDecodeState(t *testing.T) {
	t.Parallel()
	if _, err := DecodeState(id.Group{}, []byte{0xff}); err == nil {
		t.Error("garbage was read")
	}
	if _, err := DecodeState(id.Group{}, nil); !errors.Is(err, ErrMalformedEntry) {
		t.Errorf("nothing was read: %v", err)
	}
	newer, err := (&grouppb.State{Version: stateVersion + 1}).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := DecodeState(id.Group{}, newer); !errors.Is(err, ErrNewerFormat) {
		t.Errorf("newer: %v", err)
	}
	// Every truncation is an error or another state, never a panic.
	full := encoded(t, newTestState())
	for n := range len(full) {
		_, _ = DecodeState(id.Group{}, []byte(full[:n]))
	}
}

func TestOptionsEncoding(t *testing.T) {
	t.Parallel()
	if got := decodeOptions(nil); !reflect.DeepEqual(got, Options{}.WithDefaults()) {
		t.Errorf("none: %+v", got)
	}
	want := Options{Voters: 5, DataCenters: 2, MaxSessions: 7, SnapshotEntries: 9, SnapshotBytes: 11}
	if got := decodeOptions(want.Encode()); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
	if _, err := DecodeRef(&grouppb.SnapshotRef{Checksum: make([]byte, 31)}); !errors.Is(err, ErrMalformedEntry) {
		t.Errorf("short checksum: %v", err)
	}
	if _, err := DecodeRef(&grouppb.SnapshotRef{Checksum: make([]byte, 32), Size_: -1}); !errors.Is(err, ErrMalformedEntry) {
		t.Errorf("negative size: %v", err)
	}
	ref := SnapshotRef{Index: 1, Term: 2, Commits: 3, Maker: 4, Size: 5, Checksum: [32]byte{6}}
	if got, err := DecodeRef(EncodeRef(ref)); err != nil || got != ref {
		t.Errorf("%+v, %v", got, err)
	}
}

// FuzzState decodes an applied state out of arbitrary bytes: what is accepted
// can go on, and be encoded again without a change.
func FuzzState(f *testing.F) {
	s := newTestState()
	for _, e := range makeLog(f, seeded(1), 120).entries {
		mustApply(f, s, e)
		if e.GetIndex()%40 == 0 {
			f.Add([]byte(encoded(f, s)))
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := DecodeState(id.Group{}, data)
		if err != nil {
			return
		}
		once := cutState(t, s)
		if encoded(t, once) != encoded(t, cutState(t, once)) {
			t.Fatal("another state each time")
		}
		s.Index = 0
		log := newMemLog()
		mustApply(t, s, log.add(openRecord(t, 1, nodeN(1), 1)))
		mustApply(t, s, log.add(EncodeBatch(nil, 1, 1, 0, items("x"))))
		mustApply(t, s, log.add(intentRecord(t, 1, nodeN(9))))
		mustApply(t, s, confEntry(t, log, raftpb.ConfChangeAddLearnerNode, uint64(s.next)-1))
	})
}
