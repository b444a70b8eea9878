package control

import (
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
)

// takeSnapshot answers copycat snapshot.
func (n *Node) takeSnapshot(ctx context.Context, req nodestatus.SnapshotRequest, _ io.Reader, w io.Writer) error {
	if err := n.CheckID(&req.Structure); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, req.Timeout)
	defer cancel()
	out := json.NewEncoder(w)
	goals, err := n.Structures().TakeSnapshot(ctx, req, func(stage string) {
		_ = out.Encode(nodestatus.SnapshotReport{Stage: names.Annotate(stage, n.NameOf)}) // ctx ends if the command has gone
		if buffered, ok := w.(http.Flusher); ok {
			buffered.Flush()
		}
	})
	return out.Encode(nodestatus.SnapshotReport{Error: nodestatus.Text(err), Goals: goals, DroppedOlder: req.DropOlder && err == nil})
}
