package group

import (
	"strings"
	"testing"
	"time"

	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/changes"
)

func TestMembership(t *testing.T) {
	ctx, c := rig.Start(t, 1)
	g := rig.Must(Open[string](ctx, c.Nodes[0], "g", WithTTL(time.Minute)))(t)
	b := rig.Must(g.Join(ctx, "b", "1"))(t)
	watch := rig.Pull(t, g.Watch(ctx))
	expect := func(kind EventType, name string, m *Membership[string], metadata string) {
		t.Helper()
		rig.Equal(t, rig.Must(watch())(t), Event[string]{kind, Member[string]{name, m.ID(), metadata}})
	}
	expect(Joined, "b", b, "1")
	rig.Is(t, rig.Err(g.Join(ctx, "b", "")), ErrNameTaken)
	rig.Is(t, rig.Err(g.Join(ctx, "", "")), structures.ErrInvalid)
	rig.Is(t, rig.Err(g.Join(ctx, strings.Repeat("x", structures.MaxKeyBytes+1), "")), structures.ErrTooLarge)
	a := rig.Must(g.Join(ctx, "a", "2"))(t)
	rig.Is(t, b.Update(ctx, "text"), nil)

	members, err := rig.Must(Open[int](ctx, c.Nodes[0], "g"))(t).List(ctx)
	rig.Is(t, err, structures.ErrDecode)
	rig.Equal(t, members, []Member[int]{{"b", b.ID(), 0}, {"a", a.ID(), 2}})

	rig.Is(t, b.Leave(ctx), nil)
	c.ExpireSessions(0)
	expect(Joined, "a", a, "2")
	expect(Updated, "b", b, "text")
	expect(Left, "b", b, "text")
	expect(Left, "a", a, "2")
	rig.Is(t, a.Err(), structures.ErrSessionLost)
	<-a.Done()
	expect(Joined, "a", rig.Must(g.Join(ctx, "a", "3"))(t), "3")
	rig.Is(t, g.Close(ctx), nil)
}

func TestLaggingWatcherGetsTheDifference(t *testing.T) {
	ctx, c := rig.Start(t, 1)
	g := rig.Must(Open[int](ctx, c.Nodes[0], "g", WithTTL(time.Minute)))(t)
	old, busy := rig.Must(g.Join(ctx, "restarts", 0))(t), rig.Must(g.Join(ctx, "busy", 0))(t)
	idle := rig.Must(g.Join(ctx, "idle", 0))(t)
	watch := rig.Pull(t, g.Watch(ctx))
	for range 3 {
		rig.Equal(t, rig.Must(watch())(t).Type, Joined)
	}
	rig.Is(t, old.Leave(ctx), nil)
	restarted := rig.Must(g.Join(ctx, "restarts", 0))(t)
	for i := range changes.Backlog {
		rig.Is(t, busy.Update(ctx, i+1), nil)
	}
	rig.Equal(t, rig.Must(watch())(t), Event[int]{Left, Member[int]{"restarts", old.ID(), 0}})
	rig.Equal(t, rig.Must(watch())(t), Event[int]{Updated, Member[int]{"busy", busy.ID(), changes.Backlog}})
	rig.Equal(t, rig.Must(watch())(t), Event[int]{Joined, Member[int]{"restarts", restarted.ID(), 0}})
	rig.Is(t, idle.Leave(ctx), nil)
	rig.Equal(t, rig.Must(watch())(t), Event[int]{Left, Member[int]{"idle", idle.ID(), 0}})
}
