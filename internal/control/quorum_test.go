package control

import (
	"context"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// A node that is starting takes calls before it has its services, and its replicas may be far behind.
func TestVoterThatIsStillStartingConfirmsNoQuorum(t *testing.T) {
	drained, running, starting := id.Node{1}, id.Node{2}, id.Node{3}
	groups := []*api.GroupStatus{{Voters: map[id.Replica]id.Node{1: drained, 2: running, 3: starting}}}
	staying := map[id.Node]bool{drained: false, running: true, starting: true}
	hasStarted := false
	m := maintenance{votesOn: func(_ context.Context, on id.Node, req votesRequest) ([]bool, error) {
		if on == starting && !hasStarted {
			return nil, rpc.Undelivered(on.String(), servicePrefix+"/votes", rpc.ErrNoService)
		}
		return slices.Repeat([]bool{true}, len(req.Groups)), nil
	}}

	if unconfirmed, lacking := m.confirmQuorums(t.Context(), groups, staying); unconfirmed != 1 || !slices.Equal(lacking, []id.Node{starting}) {
		t.Errorf("during the start, %d groups are unconfirmed, and nodes %v are lacking", unconfirmed, lacking)
	}
	hasStarted = true
	if unconfirmed, lacking := m.confirmQuorums(t.Context(), groups, staying); unconfirmed != 0 || len(lacking) != 0 {
		t.Errorf("after the start, %d groups are unconfirmed, and nodes %v are lacking", unconfirmed, lacking)
	}
}
