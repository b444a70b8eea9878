package modelrig

import (
	"context"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/copycattest"
)

const patience = time.Minute

// Start starts a cluster for a parallel test, and returns a context that bounds the test.
func Start(t *testing.T, nodes int) (context.Context, *copycattest.Cluster) {
	t.Parallel()
	c := copycattest.StartCluster(t, nodes)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx, c
}
