package rebalance

import (
	"log/slog"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// outOfTokens is a node that has reached its limit on new placements.
type outOfTokens struct{ idleNode }

func (outOfTokens) MayPlace() bool { return false }

func TestRescueRepeatsOnlyWhatWasTurnedAwayAsBusy(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		probes  Probes
		rescues bool
		answer  error
		asks    int // in two seconds
	}{
		{"an ordinary request waits for a token", outOfTokens{}, false, nil, 0},
		{"a rescue does not", outOfTokens{}, true, nil, 1},
		{"an ordinary request leaves a busy node alone", idleNode{}, false, api.ErrBusy, 1},
		{"a rescue asks it again", idleNode{}, true, api.ErrBusy, 10},
		{"a refusal counts once", idleNode{}, true, wire.ErrRefused, 1},
	} {
		var b Rebalancer
		node, asks := fixture.NodeN(2), 0
		for at := time.Duration(0); at < 2*time.Second; at += 100 * time.Millisecond {
			g := &pass{View: View{Now: fixture.T0.Add(at), Probes: c.probes, State: &grouplog.State{}, Log: slog.New(slog.DiscardHandler)}}
			if b.requestReplica(g, node, c.rescues); len(g.actions) > 0 {
				asks++
				b.OnPlacementAnswer(g.Now, node, c.answer)
			}
		}
		if asks != c.asks {
			t.Errorf("%s: the node was asked %d times, want %d", c.name, asks, c.asks)
		}
	}
}
