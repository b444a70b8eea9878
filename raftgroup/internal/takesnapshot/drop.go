package takesnapshot

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/wal"
)

// A call with DropOlder asks every live node, because an outsider, which is no member, can have older copies too. It
// may be joining from an older snapshot, have a parked replica, or not have heard of its replica's removal.
//
// No member drops anything until every node holds the snapshot, needs none, or is given up. A replica that is joining
// or catching up needs the older snapshot and the log until then, and repeated calls would make it begin anew forever.
// Afterwards each join starts from the new snapshot, so the second pass finds all older copies on the nodes that answer.
//
// A node then erases the dropped log from its WAL. That can outlast any RPC, so the node reports its progress.

var (
	errLeftovers = errors.New("keeps older copies outside a replica")
	errErasing   = errors.New("has not finished erasing the older log from its WAL")
)

// AnswerDrop is the answer of a node that has dropped its older copies, and has requested their erasure from its WAL.
func AnswerDrop(erasure *wal.Erasure) (*grouppb.TakeSnapshotResponse, error) {
	switch done, steps, err := erasure.Poll(); {
	case err != nil:
		return nil, fmt.Errorf("erase the older log from the WAL: %w", err)
	case done:
		return &grouppb.TakeSnapshotResponse{Dropped: true}, nil
	default:
		return &grouppb.TakeSnapshotResponse{Erasing: steps + 1, Refusal: "it is erasing them from its WAL"}, nil
	}
}

// prepareDrop returns the nodes to check, and what the call wants of them. It begins the second pass when that is due.
func (t *taking) prepareDrop(view *grouppb.TakeSnapshotResponse) (nodes []id.Node, task string) {
	nodes = members(view)
	for _, n := range t.env.LiveNodes() {
		if !isMember(view, n.ID) {
			nodes = append(nodes, n.ID)
		}
	}
	// A node that lacked its replica because the group had just removed it is asked again, as an outsider.
	maps.DeleteFunc(t.checked, func(node id.Node, cause error) bool {
		return errors.Is(cause, api.ErrUnknownGroup) && !isMember(view, node)
	})
	if !t.dropping && slices.ContainsFunc(nodes, func(node id.Node) bool { return !t.isChecked(node) }) {
		return nodes, "nodes to fetch the snapshot"
	}
	if !t.dropping {
		t.dropping = true
		maps.DeleteFunc(t.checked, func(_ id.Node, cause error) bool { return cause == nil })
	}
	return nodes, "nodes to drop the older copies"
}

// probeOutsider is probe for a node that is no member. No replica depends on its copies, so it drops them in either pass.
func (t *taking) probeOutsider(ctx context.Context, node id.Node, fetch *grouppb.SnapshotRef) probe {
	p := probe{node: node}
	switch err := t.askToDrop(ctx, node, fetch.Index, &p.erasing); {
	case err == nil:
		p.clean = true
	case isUnanswered(err):
		p.err = err
	case errors.Is(err, errErasing):
		p.keeps = err
	case errors.Is(err, errLeftovers):
		p.keeps, p.err = err, t.askToFetch(ctx, node, fetch, &p.fetch) // the answer shows a joiner's progress
	default: // it has a replica
		p = t.probe(ctx, node, fetch)
		p.clean = errors.Is(p.err, api.ErrUnknownGroup)
	}
	return p
}

// askToDrop returns nil once a node has no snapshot before an index, and no log through it. With errErasing, it sets progress.
func (t *taking) askToDrop(ctx context.Context, node id.Node, through uint64, progress *uint64) error {
	incarnation := t.goal.Group.Incarnation
	req := &grouppb.TakeSnapshotRequest{
		Structure: t.Structure[:], Birth: incarnation.Birth, Recovery: incarnation.Recovery, Commits: t.goal.Commits, DropThrough: through,
	}
	var resp grouppb.TakeSnapshotResponse
	switch err := t.env.Ask(ctx, node, wire.MethodTakeSnapshot, req, &resp); {
	case err != nil:
		return fmt.Errorf("keeps older copies: %w", err)
	case resp.Erasing != 0:
		*progress = resp.Erasing
		return errErasing
	case resp.Refusal != "":
		return fmt.Errorf("%w: %s", errLeftovers, resp.Refusal)
	case !resp.Dropped:
		return errors.New("has not confirmed that it has dropped its older copies")
	}
	return nil
}

// dismissStopped asks the leader to remove the learners whose nodes have said farewell, if another member has gone down.
// It reports whether it has asked. A failure needs no error, because the call then names those members.
func (t *taking) dismissStopped(ctx context.Context, view *grouppb.TakeSnapshotResponse) (hasAsked bool) {
	gone := slices.DeleteFunc(members(view), func(node id.Node) bool {
		_, live := t.env.LiveNode(node)
		return live || slices.Contains(t.down, node)
	})
	if len(gone) == 0 {
		return false
	}
	t.down = append(t.down, gone...)
	req := &grouppb.ReplicaRequest{Structure: t.Structure[:], Birth: view.Birth, Recovery: view.Recovery}
	for began := t.env.Clock.Now(); t.env.Clock.Now().Sub(began) < patience; {
		_, err := t.env.AskAround(ctx, []id.Node{t.informant}, id.Node{}, wire.MethodDismiss, req, &grouppb.ReadyResponse{})
		if !errors.Is(err, api.ErrBusy) || t.env.Sleep(ctx, maxPause) != nil {
			break
		}
	}
	return true
}
