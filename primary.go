package copycat

import (
	"context"
	"fmt"

	"github.com/copycat-replication/copycat/internal/node"
)

// SetPrimaryDataCenter names the data center that all structures prefer, and the catalog too, as if each had
// [WithPreferredDataCenter]. A structure's own preference and pins come first. In a cluster of two data
// centers the primary one gets every majority, so that the loss of the other stops nothing. The empty name
// means none. The cluster stores the name; backups do not.
//
// For a planned switch-over, name the other data center while both run. The call returns when leaders and
// voters have moved. If ctx ends after the name was stored, the error says so, and the moves continue.
//
// A name without a live voting node is ErrInvalidOptions. All live nodes must have feature level 2
// (ErrUpgradeRequired), and the catalog its quorum (ErrCatalogUnavailable).
func SetPrimaryDataCenter(ctx context.Context, cc CopyCat, name string) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	if err := n.SetPrimary(ctx, name); err != nil {
		return fmt.Errorf("set the primary data center to %q: %w", name, err)
	}
	return nil
}

// PrimaryDataCenter returns the name that SetPrimaryDataCenter has stored, or "". It needs no quorum, so a
// node that is cut off may return an earlier one. A node that has not read the catalog yet waits until ctx
// ends (ErrCatalogUnavailable).
func PrimaryDataCenter(ctx context.Context, cc CopyCat) (string, error) {
	n, err := node.Of(cc)
	if err != nil {
		return "", err
	}
	return n.Primary(ctx)
}
