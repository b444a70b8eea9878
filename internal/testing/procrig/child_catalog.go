package procrig

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat"
)

// catalogRequest asks a node to "delete" a structure, to "prefer" a data center for its leader,
// or to "list" the IDs of all structures.
type catalogRequest struct {
	Action     string
	ID         copycat.ID
	DataCenter string
}

func (c *child) catalog(q catalogRequest) (any, error) {
	node, _, err := c.started()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), callPatience/2)
	defer cancel()
	switch q.Action {
	case "delete":
		return nil, node.DeleteDataStructure(ctx, &q.ID)
	case "prefer":
		return nil, node.AlterDataStructure(ctx, &q.ID, copycat.WithPreferredDataCenter(q.DataCenter))
	case "list":
		all, err := node.DataStructures(ctx)
		var ids []string
		for _, d := range all {
			ids = append(ids, d.ID.String())
		}
		return ids, err
	}
	return nil, fmt.Errorf("unknown catalog action %q", q.Action)
}
