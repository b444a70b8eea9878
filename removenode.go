package copycat

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/node/cluster/removal"
)

// Errors of RemoveNode.
var (
	// ErrNodeAlive means that some node still sees the node alive. A crash takes gossip some seconds to notice.
	ErrNodeAlive = removal.ErrNodeAlive
	// ErrUnknownNode means that the cluster knows no node with that name or ID.
	ErrUnknownNode = removal.ErrUnknownNode
	// ErrAmbiguousNode means that a name could stand for several nodes. The text lists their IDs.
	ErrAmbiguousNode = names.ErrAmbiguous
)

// RemoveNode removes another node that is permanently gone, as copycat remove-node does. The leaders replace its
// replicas without waiting for Config.ReplaceAfter. nameOrID is the node's Config.NodeName or its ID.
// To retire a node that still runs, call its Leave instead.
//
// Add the replacement first. Without a spare node, a structure with three voters keeps one voter and one learner, so
// one disk alone acknowledges its writes until a node is added. Five voters become three.
//
// The call returns nil when all live nodes have recorded the removal, none of their replicas lists the node, and they
// include a majority of the catalog's voters. It does not wait for a node whose disk is full once the others are done.
// A structure without a quorum cannot drop the node, and a caller that is cut off gets no confirmation, so give ctx a
// deadline. If ctx ends first, the error says what is missing, and a recorded removal continues. A removed node that
// returns is admitted again.
//
// A name means the node of that name that is down. If none is down and one runs, the call fails with ErrNodeAlive, also
// after it has removed a former node of that name: see [RemoveFormerNode]. Otherwise it is safe to repeat the call.
// Use the ID to remove a replacement that has failed too.
//
// It refuses with [ErrNodeAlive], [ErrUnknownNode] or [ErrAmbiguousNode]. Other errors are ErrClosed, and
// errors.ErrUnsupported if cc did not come from NewCopyCat.
func RemoveNode(ctx context.Context, cc CopyCat, nameOrID string) error {
	return removeNode(ctx, cc, nameOrID, removal.Present)
}

// RemoveFormerNode is [RemoveNode] for a machine that has a new disk, as copycat remove-node -former. It also succeeds
// if the voting node that had the name is gone already, and the node that has it now runs. That node stays a member.
func RemoveFormerNode(ctx context.Context, cc CopyCat, nameOrID string) error {
	return removeNode(ctx, cc, nameOrID, removal.Former)
}

func removeNode(ctx context.Context, cc CopyCat, nameOrID string, meant removal.Meaning) error {
	n, err := node.Of(cc)
	if err == nil {
		err = n.RemoveNode(ctx, nameOrID, meant)
	}
	if err != nil {
		return fmt.Errorf("remove a node: %w", err)
	}
	return nil
}
