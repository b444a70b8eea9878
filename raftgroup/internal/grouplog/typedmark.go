package grouplog

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/grouppb"
)

// flagTyped, in the third byte of an entry, says that the structure's state is that of a TypedMachine. It needs no
// feature level: it has no effect on the applied state, and older builds keep and ignore it. The snapshot that replaces
// the entry tells its kind by itself.
const flagTyped = 4

// MarkTyped sets flagTyped in an entry that is about to be proposed.
func MarkTyped(data []byte) { data[2] |= flagTyped }

// TypedRecord returns an entry whose only meaning is flagTyped. It closes session 0, which does not exist.
func TypedRecord() []byte {
	data := EncodeRecord(KindSessionClose, &grouppb.SessionClose{})
	MarkTyped(data)
	return data
}

func isMarkedTyped(e *raftpb.Entry) bool {
	data := e.GetData()
	return e.GetType() == raftpb.EntryNormal && len(data) >= fixedHeaderSize && data[2]&flagTyped != 0
}
