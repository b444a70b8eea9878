package mirror

import (
	"bufio"
	"context"
	"crypto/rand"
	"io"
	"slices"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

// partBytes is the size of a snapshot's parts.
const partBytes = 1 << 20

// compact stores a snapshot if this copy has added to a log that is due for one. Nodes cannot produce
// snapshots, so the log of a structure that only commands use would otherwise grow without bound.
func (s *Subscription) compact(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.wrote || s.torn {
		return nil
	}
	s.wrote = false
	return s.uploadLocked(ctx, func(to io.Writer) (bool, error) { return s.replay.WriteDueSnapshot(to, rand.Reader) })
}

// NeedsSnapshot reports whether Open stores a snapshot of the structure with a name.
func (n *Node) NeedsSnapshot(name string) bool { return slices.Contains(n.Snapshots, n.idOf(name)) }

func (s *Subscription) writeSnapshot(to io.Writer) (bool, error) {
	return true, s.replay.WriteSnapshot(to, rand.Reader)
}

// uploadLocked passes a snapshot of the copy to a node with a replica. write reports whether there is one.
func (s *Subscription) uploadLocked(ctx context.Context, write func(io.Writer) (bool, error)) error {
	part := nodestatus.SnapshotPart{Location: s.at, Index: s.replay.Position().Index(), Upload: rand.Text()}
	send := func(data []byte) (err error) {
		part.Data = data
		part.Node, err = call(ctx, s.node, nodestatus.StoreSnapshot, part)
		return err
	}
	buffer := bufio.NewWriterSize(partWriter(send), partBytes)
	due, err := write(buffer)
	if due && err == nil {
		err = buffer.Flush()
	}
	if !due || err != nil {
		return err
	}
	part.Last = true
	return send(nil)
}

// partWriter passes its bytes on in pieces of partBytes at most.
type partWriter func([]byte) error

func (send partWriter) Write(p []byte) (int, error) {
	for data := range slices.Chunk(p, partBytes) {
		if err := send(data); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}
