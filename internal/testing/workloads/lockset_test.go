//go:build system

package workloads

import (
	"context"
	"fmt"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/lock"
)

// keyedCall is an operation of lockWorkload on one key.
type keyedCall struct {
	Do, Key string
	Shared  bool
}

type keyedLocker struct {
	*lock.Set
	hold *lock.Hold
}

var lockSetWorkload = workload[*keyedLocker, keyedCall, holdAnswer]{
	name: "lock set",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*keyedLocker, error) {
		s, err := lock.OpenSet(ctx, cc, name, lock.WithTTL(sessionTTL))
		return &keyedLocker{Set: s}, err
	},
	do: func(ctx context.Context, l *keyedLocker, q keyedCall) (a holdAnswer, err error) {
		var status lock.Status
		switch {
		case q.Do == "acquire" && q.Shared:
			l.hold, err = l.RLock(ctx, q.Key)
		case q.Do == "acquire":
			l.hold, err = l.Lock(ctx, q.Key)
		case q.Do == "read":
			status, err = l.Status(ctx, q.Key)
		case q.Do == "release":
			return holdAnswer{Token: l.hold.Token()}.unless(l.hold.Unlock(ctx))
		}
		if err != nil {
			return a, err
		}
		return holdAnswer{Token: l.hold.Token(), InLog: status.Token}.unless(l.hold.Err())
	},
}

func TestLockSetHoldsNeverOverlap(t *testing.T) {
	c := start(t, lockSetWorkload)
	c.run(func(c *client[keyedCall, holdAnswer]) bool {
		key, shared := fmt.Sprint("key-", c.random.IntN(2)), c.random.IntN(2) == 0
		if _, ok := c.call(keyedCall{"acquire", key, shared}); !ok {
			return false
		}
		c.call(keyedCall{"read", key, shared})
		c.call(keyedCall{"check", key, shared})
		a, _ := c.call(keyedCall{"release", key, shared})
		return a.Valid
	})

	var grants []operation[keyedCall, holdAnswer]
	overlaps := 0
	for _, op := range c.history {
		q, a := op.Input, op.Answer
		if op.Outcome != succeeded {
			continue
		}
		if q.Do == "read" && a.Valid && a.InLog != a.Token && (!q.Shared || a.InLog == 0 || a.InLog > a.Token) {
			t.Fatalf("the log has another holder: %+v", op)
		}
		for _, grant := range grants {
			switch {
			case q.Do == "acquire" && grant.Answer.Token == a.Token:
				t.Fatalf("token %d was granted twice", a.Token)
			case grant.Input.Key != q.Key || !a.Valid || grant.Return >= op.Call || grant.Answer.Token <= a.Token:
			case q.Shared && grant.Input.Shared && q.Do != "acquire":
				overlaps++
			default:
				t.Fatalf("%+v overlaps %+v", op, grant)
			}
		}
		if q.Do == "acquire" {
			grants = append(grants, op)
		}
	}
	t.Logf("%d holds, %d overlaps of shared ones", len(grants), overlaps)
}
