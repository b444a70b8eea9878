//go:build system

package workloads

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/procrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/lock"
)

// holdAnswer answers the operations of locks and elections: "acquire", "check", "read" and "release".
type holdAnswer struct {
	Token uint64 // of the client's latest hold
	Valid bool   // the hold lasted at least until the operation began; for "read", until the read ended
	InLog uint64 // for "read": the holder's token at one position of the log
}

func (a holdAnswer) unless(ended error) (holdAnswer, error) {
	if a.Valid = ended == nil; errors.Is(ended, structures.ErrSessionLost) {
		return a, nil
	}
	return a, ended
}

type locker struct {
	*lock.Lock
	hold *lock.Hold
}

var lockWorkload = workload[*locker, string, holdAnswer]{
	name: "lock",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*locker, error) {
		l, err := lock.Open(ctx, cc, name, lock.WithTTL(sessionTTL))
		return &locker{Lock: l}, err
	},
	do: func(ctx context.Context, l *locker, do string) (a holdAnswer, err error) {
		var status lock.Status
		switch do {
		case "acquire":
			l.hold, err = l.Lock.Lock(ctx)
		case "read":
			status, err = l.Status(ctx)
		case "release":
			return holdAnswer{Token: l.hold.Token()}.unless(l.hold.Unlock(ctx))
		}
		if err != nil {
			return a, err
		}
		return holdAnswer{Token: l.hold.Token(), InLog: status.Token}.unless(l.hold.Err())
	},
}

type candidate struct {
	*election.Election[string]
	lead *election.Leadership[string]
}

var electionWorkload = workload[*candidate, string, holdAnswer]{
	name: "election",
	open: func(ctx context.Context, cc copycat.CopyCat, name string) (*candidate, error) {
		e, err := election.Open[string](ctx, cc, name, election.WithTTL(sessionTTL))
		return &candidate{Election: e}, err
	},
	do: func(ctx context.Context, c *candidate, do string) (a holdAnswer, err error) {
		var leader election.Leader[string]
		switch do {
		case "acquire":
			c.lead, err = c.Campaign(ctx, "address")
		case "read":
			for leader, err = range c.Observe(ctx) {
				break
			}
		case "release":
			return holdAnswer{Token: c.lead.Term()}.unless(c.lead.Resign(ctx))
		}
		if err != nil {
			return a, err
		}
		return holdAnswer{Token: c.lead.Term(), InLog: leader.Term}.unless(c.lead.Err())
	},
}

func TestLockHoldsNeverOverlap(t *testing.T) { contend(start(t, lockWorkload)) }

func TestElectionHasOneLeader(t *testing.T) { contend(start(t, electionWorkload)) }

func contend(c *cluster[string, holdAnswer]) {
	c.run(func(c *client[string, holdAnswer]) bool {
		if _, ok := c.call("acquire"); !ok {
			return false
		}
		c.call("read")
		c.call("check")
		a, _ := c.call("release")
		return a.Valid
	})
	checkExclusion(c.t, c.history)
}

// checkExclusion checks that the log names the holder whenever it believes that it holds, and that no hold
// is valid, locally or in the log, after one with a greater token was granted.
func checkExclusion(t *testing.T, history []operation[string, holdAnswer]) {
	granted := make(map[uint64]time.Duration)
	for _, op := range history {
		if op.Outcome != succeeded {
			continue
		}
		a := op.Answer
		if op.Input == "read" && a.Valid && a.InLog != a.Token {
			t.Fatalf("the log has another holder: %+v", op)
		}
		for token, at := range granted {
			if at < op.Call && (a.Valid && a.Token < token || a.InLog != 0 && a.InLog < token) {
				t.Fatalf("%+v overlaps hold %d, granted at %s", op, token, at)
			}
		}
		if op.Input == "acquire" {
			if _, twice := granted[a.Token]; twice {
				t.Fatalf("token %d was granted twice", a.Token)
			}
			granted[a.Token] = op.Return
		}
	}
}

// TestLockPassesOn fails a holder in each way, and logs how long the next one waits.
func TestLockPassesOn(t *testing.T) {
	t.Parallel()
	t.Run("direct", func(t *testing.T) { passOn(t, startWith(t, lockWorkload, procrig.Options{Direct: true}), kill) })
	t.Run("proxied", func(t *testing.T) {
		c := start(t, lockWorkload)
		passOn(t, c, faults(c.Rig)...)
	})
}

func passOn(t *testing.T, c *cluster[string, holdAnswer], faults ...fault) {
	for _, fault := range faults {
		for _, role := range []string{"follower", "leader"} {
			c.AwaitVoters(c.structure, len(c.Nodes))
			victim := c.Leader(c.structure)
			if role == "follower" {
				victim = c.Others(victim)[0]
			}
			holder, waiter := c.connect(victim), c.connect(c.Others(victim)[0])
			holder.must("acquire")
			began := time.Now()
			fault.inject(victim)
			waiter.must("acquire")
			t.Logf("%s of a holder on the Raft %s: passed on after %s (TTL %s)", fault.name, role, time.Since(began).Round(time.Millisecond), sessionTTL)
			victim.Continue()
			holder.call("check") // while still partitioned
			fault.heal(victim)
			holder.call("release")
			waiter.must("read")
			waiter.must("release")
			victim.WaitHealthy(operationTimeout)
		}
	}
	checkExclusion(t, c.history)
}
