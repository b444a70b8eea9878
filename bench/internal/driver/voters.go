package driver

import (
	"context"
	"fmt"
	"os"

	"github.com/copycat-replication/copycat"
)

// nearestVoters lists the data centers for the voters, the nearest to a node first.
// The build of a release before feature level 4 replaces this file: see compare's buildRelease.
func nearestVoters(ctx context.Context, node copycat.CopyCat) ([]copycat.AllocationOption, error) {
	near, err := copycat.NearestDataCenters(ctx, node)
	if err != nil {
		return nil, err
	}
	_, _ = fmt.Fprintf(os.Stderr, "data centers for the voters: %q\n", near)
	return []copycat.AllocationOption{copycat.WithVoterDataCenters(near...)}, nil
}
