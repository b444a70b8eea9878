package replica

import (
	"fmt"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/readdelay"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
)

// delayState is a replica's state for a read delay, which package readdelay explains. Only groups that
// have had one have it. All fields but the gate are owned by the step.
type delayState struct {
	gate         *readdelay.Gate
	inForce      *grouplog.ReadDelay // what the gate was last set to
	level2Record                     // the initial delay
}

// delayOf returns the replica's delayState, and creates it at first use.
func delayOf(g *Replica) *delayState {
	d := g.cursor.delay.Load()
	if d == nil {
		d = &delayState{gate: readdelay.NewGate()}
		g.cursor.delay.Store(d)
		for _, sub := range g.sessions.subs {
			sub.port.SetGate(d.gate)
		}
	}
	return d
}

// followReadDelay passes the state's delay to the gate, and reports whether it has changed.
func followReadDelay(g *Replica) bool {
	if g.state.ReadDelay == nil && !g.state.NeedsReadDelay() {
		return false
	}
	d := delayOf(g)
	if d.inForce == g.state.ReadDelay || g.state.ReadDelay == nil {
		return false
	}
	d.inForce, d.proposing = g.state.ReadDelay, retry.Backoff{}
	d.gate.Set(d.inForce.Delay, g.state.Index)
	return true
}

// holdNext hides the entries that the step is about to apply.
func holdNext(g *Replica) {
	gate := g.cursor.gate()
	if gate == nil || !gate.Hold(g.state.Index+1, g.host.BootClock.Now()) { // g.now may precede the commit
		return
	}
	g.host.Spawn(func() {
		for wait := gate.Release(g.host.BootClock.Now()); wait > 0 && g.host.Sleep(g.host.Ctx, wait) == nil; {
			wait = gate.Release(g.host.BootClock.Now())
			g.Post(released{})
		}
		g.Post(released{}) // a pause may have outlasted the delay before the first wait
	})
}

// released says that the gate may have let entries pass.
type released struct{}

func (released) handle(g *Replica) { g.sessions.notify() }

// step proposes the delay of the genesis, and the second entry of a deletion.
func (d *delayState) step(g *Replica) {
	switch {
	case g.state.IsDeleting():
		if g.isLeader() && g.cursor.visible() >= g.state.Index {
			d.propose(g, grouplog.KindDeleted, &grouppb.Deleted{AfterDelay: true})
		}
	case g.state.NeedsReadDelay():
		d.propose(g, grouplog.KindOptions, g.state.InitialReadDelay())
	}
}

// errDeleting has the caller ask again, without revealing the deletion.
func errDeleting(g *Replica) error {
	return fmt.Errorf("group %s: %w: waiting for its read delay", g.key, api.ErrBusy)
}
