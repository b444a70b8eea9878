package procrig

import (
	"context"
	"errors"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/timed"
)

// timedRequest has a node subscribe with a session TTL, wait for a timer, and unsubscribe.
type timedRequest struct{ ID string }

// timedResult has the nodes to upgrade, or else the number of timers fired in the structure so far.
type timedResult struct {
	Upgrade []string
	Fired   int
}

func (c *child) timed(q timedRequest) (timedResult, error) {
	c.mu.Lock()
	node := c.node
	c.mu.Unlock()
	if node == nil {
		return timedResult{}, errNotStarted
	}
	id, err := copycat.ParseID(q.ID)
	if err != nil {
		return timedResult{}, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	m := &timed.Machine{}
	sub, err := copycat.SubscribeWith(ctx, node, id, m, copycat.WithSessionTTL(time.Minute))
	var upgrade *copycat.UpgradeError
	if errors.As(err, &upgrade) {
		return timedResult{Upgrade: upgrade.Nodes}, nil
	} else if err != nil {
		return timedResult{}, err
	}
	_, err = sub.Propose(ctx, timed.After(10*time.Millisecond))
	for err == nil && !m.NextDeadline().IsZero() {
		err = sub.ReadBarrier(ctx)
	}
	return timedResult{Fired: m.State().Fired}, errors.Join(err, sub.Unsubscribe(ctx))
}
