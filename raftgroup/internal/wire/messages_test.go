package wire

import (
	"encoding/binary"
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
)

func TestDecodeMembership(t *testing.T) {
	t.Parallel()
	encode := func(term uint64, applied *raftpb.SnapshotMetadata) []byte {
		b, err := proto.MarshalOptions{}.MarshalAppend(binary.AppendUvarint([]byte{KindMembership}, term), applied)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	conf := &raftpb.ConfState{Voters: []uint64{1}}
	good := encode(5, &raftpb.SnapshotMetadata{Index: fixture.U64(9), Term: fixture.U64(4), ConfState: conf})
	if told, err := DecodeMembership(api.Message{To: 1}, good, 1); err != nil || told.Term != 5 || told.Applied.GetIndex() != 9 {
		t.Errorf("%+v, %v", told, err)
	}
	if _, err := DecodeMembership(api.Message{To: 2}, good, 1); !errors.Is(err, ErrBadMessage) {
		t.Errorf("for another replica: %v", err)
	}
	for name, payload := range map[string][]byte{
		"empty":                        good[:1],
		"cut short":                    good[:len(good)-1],
		"no membership":                encode(5, &raftpb.SnapshotMetadata{Index: fixture.U64(9), Term: fixture.U64(4)}),
		"an entry of a term to come":   encode(3, &raftpb.SnapshotMetadata{Index: fixture.U64(9), Term: fixture.U64(4), ConfState: conf}),
		"a term that no group reaches": encode(MaxNumber+1, &raftpb.SnapshotMetadata{ConfState: conf}),
	} {
		if _, err := DecodeMembership(api.Message{To: 1}, payload, 1); !errors.Is(err, ErrBadMessage) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
