package publicapi

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/copycattest"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// Gossip lists the other nodes as alive for much longer.
func TestCutOffNodeCountsOnlyTheVotersThatItHears(t *testing.T) {
	simulate(t, 3, func(ctx context.Context, t *testing.T, c *copycattest.Simulation) {
		register := rig.Must(openRegister(ctx, c.Node(0)))(t)
		rig.Is(t, c.Node(0).WaitHealthy(ctx), nil)
		c.Isolate(0)
		time.Sleep(3 * time.Second)
		if _, err := register.Propose(forASecond(t), "cut off"); !strings.Contains(fmt.Sprint(err), "hears from 1 of 3 voters") {
			t.Errorf("got %v", err)
		}
	})
}
