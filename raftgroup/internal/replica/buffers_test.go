package replica

import (
	"bytes"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/internal/sys/largebuf"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

func TestStepReleasesABufferOnlyWhenNobodyCanReadItsEntries(t *testing.T) {
	t.Parallel()
	const index = 7
	batch := grouplog.EncodeBatch(nil, 1, 1, 0, []grouplog.Item{{Payload: make([]byte, largebuf.MinBytes)}})
	base := bytes.Clone(batch)
	base[1] = byte(grouplog.KindBase)
	write := func(b *entryBuffers, entries []*raftpb.Entry) { new(b.forAppend(entries)).Release() }
	for name, c := range map[string]struct {
		data       []byte
		use        func(*entryBuffers, []*raftpb.Entry)
		applied    uint64
		isReleased bool
	}{
		"applied":      {batch, write, index, true},
		"not applied":  {batch, write, index - 1, false},
		"not appended": {batch, func(*entryBuffers, []*raftpb.Entry) {}, index, false},
		"not durable":  {batch, func(b *entryBuffers, e []*raftpb.Entry) { b.forAppend(e) }, index, false},
		"no batch":     {base, write, index, false},
		"sent":         {batch, func(b *entryBuffers, e []*raftpb.Entry) { write(b, e); b.forSend(e) }, index, false},
		"another role": {batch, func(b *entryBuffers, e []*raftpb.Entry) { write(b, e); b.forget() }, index, false},
	} {
		var b entryBuffers
		buffer := (&largebuf.Pool{Overwrite: true}).Copy(c.data)
		b.hold(buffer)
		c.use(&b, []*raftpb.Entry{{Index: new(uint64(index)), Data: buffer.Bytes()}})
		b.releaseApplied(c.applied)
		if isReleased := !bytes.Equal(buffer.Bytes(), c.data); isReleased != c.isReleased {
			t.Errorf("%s: the buffer is released: %v", name, isReleased)
		}
	}
}
