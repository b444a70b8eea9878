package snapfiles

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/snapshot"
)

// transfer is a snapshot on its way from here to another node.
type transfer struct {
	ref snapshot.Ref
	to  id.Node
}

// sending describes the streams of one transfer that are in flight.
type sending struct {
	streams int
	offset  int64 // the furthest that one has reached
}

// beginTransfer notes a transfer, until end is called.
func (f *Files) beginTransfer(t transfer) (end func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	lazymap.Put(&f.sending, t, sending{f.sending[t].streams + 1, f.sending[t].offset})
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.sending[t] = (sending{f.sending[t].streams - 1, f.sending[t].offset}); f.sending[t].streams == 0 {
			delete(f.sending, t)
		}
		if len(f.sending) == 0 {
			f.sending = nil // a node may hold ten thousand replicas
		}
	}
}

// IsSendingToAll reports whether a snapshot is on its way to each of some nodes, one at least.
func (f *Files) IsSendingToAll(ref snapshot.Ref, nodes []id.Node) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(n id.Node) bool { return f.sending[transfer{ref, n}].streams == 0 })
}

// SentTo returns how much of a snapshot has gone to a node, or 0 unless it is on its way there.
func (f *Files) SentTo(ref snapshot.Ref, node id.Node) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sending[transfer{ref, node}].offset
}

// servedWriter records the offset of a transfer that has begun.
type servedWriter struct {
	files    *Files
	transfer transfer
	offset   int64
	to       io.Writer
}

func (w *servedWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.offset += int64(n)
	w.files.mu.Lock()
	defer w.files.mu.Unlock()
	s := w.files.sending[w.transfer]
	s.offset = max(s.offset, w.offset)
	w.files.sending[w.transfer] = s
	return n, err
}

// Serve streams a snapshot file to another node, from an offset on.
func (st *Store) Serve(ctx context.Context, dir Dir, ref snapshot.Ref, offset int64, to id.Node, w io.Writer) error {
	in, err := st.env.Snapshots.Raw(dir.LocalID, ref, offset)
	if err != nil {
		return err
	}
	defer in.Close()
	defer dir.Files.beginTransfer(transfer{ref, to})()
	if _, err := io.Copy(&pacedWriter{ctx, st, &servedWriter{dir.Files, transfer{ref, to}, offset, w}}, in); err != nil {
		return fmt.Errorf("group %s: serve snapshot %d: %w", dir.Key, ref.Index, err)
	}
	dir.Files.Sent.Store(ref.Index)
	return ctx.Err()
}
