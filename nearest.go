package copycat

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/internal/node"
)

// NearestDataCenters lists the data centers that have a voting node: this node's own first, and then the others by
// their round trip from this node. A data center that does not answer within three seconds comes last. So a list
// that was made during an outage stays wrong after it.
//
// Each call measures anew, which takes a few round trips to the farthest data center. It needs no quorum, and works
// with nodes of every release. The errors are that of ctx, ErrClosed, and errors.ErrUnsupported if cc is a wrapper or a mock.
func NearestDataCenters(ctx context.Context, cc CopyCat) ([]string, error) {
	n, err := node.Of(cc)
	if err != nil {
		return nil, err
	}
	names, err := n.NearestDataCenters(ctx)
	if err != nil {
		return nil, fmt.Errorf("measure the data centers: %w", err)
	}
	return names, nil
}
