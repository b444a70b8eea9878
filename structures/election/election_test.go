package election_test

import (
	"context"
	"strings"
	"testing"
	"time"

	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/election"
)

type leader = election.Leader[string]

func TestSuccession(t *testing.T) {
	ctx, c := rig.Start(t, 1)
	e := rig.Must(election.Open[string](ctx, c.Nodes[0], "e", election.WithTTL(time.Minute)))(t)
	rig.Is(t, rig.Err(e.Leader(ctx)), election.ErrNoLeader)
	observe := rig.Pull(t, e.Observe(ctx))
	rig.Equal(t, rig.Must(observe())(t), leader{})

	a := rig.Must(e.Campaign(ctx, "a"))(t)
	brief, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	rig.Is(t, rig.Err(e.Campaign(brief, "impatient")), context.DeadlineExceeded)
	rig.Is(t, a.Update(ctx, "a2"), nil)
	rig.Equal(t, rig.Must(e.Leader(ctx))(t), leader{Value: "a2", Term: a.Term()})
	rig.Equal(t, rig.Must(observe())(t), leader{Value: "a", Term: a.Term()})
	rig.Equal(t, rig.Must(observe())(t), leader{Value: "a2", Term: a.Term()})

	wait := rig.Go(func() (*election.Leadership[string], error) { return e.Campaign(ctx, "b") })
	rig.Is(t, a.Resign(ctx), nil)
	b := rig.Must(wait())(t)
	rig.Equal(t, b.Term() > a.Term(), true)
	rig.Is(t, a.Update(ctx, "late"), structures.ErrReleased)
	rig.Eventually(t, func() bool { return rig.Must(observe())(t) == leader{Value: "b", Term: b.Term()} })

	c.ExpireSessions(0)
	rig.Equal(t, rig.Must(observe())(t), leader{})
	rig.Is(t, b.Err(), structures.ErrSessionLost)
	<-b.Done()
	rig.Is(t, e.Close(ctx), nil)
	rig.Is(t, rig.Err(observe()), structures.ErrClosed)
}

func TestBadValues(t *testing.T) {
	ctx, c := rig.Start(t, 1)
	e := rig.Must(election.Open[string](ctx, c.Nodes[0], "e", election.WithTTL(time.Minute)))(t)
	rig.Is(t, rig.Err(e.Campaign(ctx, strings.Repeat("x", structures.MaxValueBytes+1))), structures.ErrTooLarge)
	a := rig.Must(e.Campaign(ctx, "text"))(t)
	observe := rig.Pull(t, rig.Must(election.Open[int](ctx, c.Nodes[0], "e"))(t).Observe(ctx))
	rig.Is(t, rig.Err(observe()), structures.ErrDecode)
	rig.Is(t, a.Update(ctx, "7"), nil)
	rig.Equal(t, rig.Must(observe())(t).Value, 7)
}
