package replica

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// TestReadOfAReplicaWithoutAState: a replica that waits for its snapshot has nothing to
// say of an index. To ask it all the same must not stop it.
func TestReadOfAReplicaWithoutAState(t *testing.T) {
	t.Parallel()
	g := &Replica{activeState: new(activeState)}
	var got error
	g.reads.readStep(g, func(_ uint64, err error) { got = err })
	if !errors.Is(got, api.ErrNotLeader) {
		t.Errorf("got %v, want ErrNotLeader", got)
	}
}
