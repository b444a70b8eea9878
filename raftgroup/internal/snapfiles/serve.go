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

// beginTransfer notes a transfer, until end is called.
func (f *Files) beginTransfer(t transfer) (end func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	lazymap.Put(&f.sending, t, f.sending[t]+1)
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.sending[t]--; f.sending[t] == 0 {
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
	return len(nodes) > 0 && !slices.ContainsFunc(nodes, func(n id.Node) bool { return f.sending[transfer{ref, n}] == 0 })
}

// Serve streams a snapshot file to another node, from an offset on.
func (st *Store) Serve(ctx context.Context, dir Dir, ref snapshot.Ref, offset int64, to id.Node, w io.Writer) error {
	in, err := st.env.Snapshots.Raw(dir.LocalID, ref, offset)
	if err != nil {
		return err
	}
	defer in.Close()
	defer dir.Files.beginTransfer(transfer{ref, to})()
	if _, err := io.Copy(&pacedWriter{ctx, st, w}, in); err != nil {
		return fmt.Errorf("group %s: serve snapshot %d: %w", dir.Key, ref.Index, err)
	}
	dir.Files.Sent.Store(ref.Index)
	return ctx.Err()
}
