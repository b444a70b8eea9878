package node

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// CheckRestartWith makes WaitHealthy also wait until check, which reads the program's configuration again, succeeds.
func (n *Node) CheckRestartWith(check func() error) { n.restartCheck.Store(&check) }

// awaitRestartable waits until the files that the node started from would let it start again. It returns
// what is wrong with them if ctx ends first.
func (n *Node) awaitRestartable(ctx context.Context) []health.Condition {
	for {
		obstacles := n.restartObstacles()
		if len(obstacles) == 0 {
			return nil
		}
		if pace.Sleep(ctx, monitorInterval) != nil {
			return obstacles
		}
	}
}

func (n *Node) restartObstacles() []health.Condition {
	var kind condition.Kind
	var err error
	if n.credentials.HasFiles() {
		kind, err = condition.CredentialsNotReloaded, n.ReloadCredentials()
	}
	if check := n.restartCheck.Load(); check != nil && err == nil {
		kind, err = condition.SuspectConfig, (*check)()
	}
	if err == nil {
		return nil
	}
	return []health.Condition{{
		Kind: kind, Severity: condition.Critical, Since: time.Now(),
		Cause: fmt.Errorf("the node would not return after a restart: %w", err), Remedy: "correct the file before you stop the node",
	}}
}
