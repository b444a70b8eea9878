package raftgroup

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

const (
	// vacateInterval is how often Vacate looks what is left.
	vacateInterval = 100 * time.Millisecond
	// vacateReport is how often it says in the log what is left, and why.
	vacateReport = 10 * time.Second
	// maxLeadersAsked bounds the leaders that a node which leaves asks, every
	// leavingPause, what its replicas wait for.
	maxLeadersAsked = 8
	// maxReported bounds the replicas of which each report says what they wait for.
	maxReported = 8
)

// VacateError says what was left on a node that was to be vacated.
type VacateError struct {
	Left []api.GroupStatus // the replicas that are still here
	Also string            // what else is still here, for people; "": nothing
	Err  error             // why it was not waited for longer
}

// Error lists what is left.
func (e *VacateError) Error() string {
	text := listed(e.Left, "are still here")
	if e.Also != "" {
		text += "; " + e.Also
	}
	return text + ": " + e.Err.Error()
}

// listed counts replicas of which something is so, and names the first.
func listed(left []api.GroupStatus, so string) string {
	text := fmt.Sprintf("%d replicas %s", len(left), so)
	for i, g := range left {
		if i == 3 {
			text += ", …"
			break
		}
		text += fmt.Sprintf(", %s (%s)", g.Group.Structure, g.Role)
		if g.Waits != "" {
			text += " [" + g.Waits + "]"
		}
	}
	return text
}

// Unwrap makes errors.Is see why.
func (e *VacateError) Unwrap() error { return e.Err }

// Vacate has this node's replicas leave their groups: it ends the subscriptions
// here, all but passive ones, as Close does; takes no new replicas, of births
// either; and waits
// until none is left. The leaders do the work, once gossip tells them that this
// node leaves (Node.Leaving), which is the caller's business: they hand over
// the lead, put other voters in the place of those here, remove learners, and
// confirm to each replica that it was removed. Where no node can take a voter's
// place, the group goes on with fewer: with fewer than three after 5 s.
//
// It ends with nil, or with a *VacateError when ctx ends or the host closes: then
// the node takes replicas again, and those that have moved stay where they are.
func (h *Host) Vacate(ctx context.Context) error {
	if !h.env.Leaving.CompareAndSwap(false, true) {
		return fmt.Errorf("vacate: %w", api.ErrLeaving)
	}
	err := h.vacate(ctx)
	if err != nil {
		h.env.Leaving.Store(false)
	}
	return err
}

// vacate ends subscriptions, and then waits until the groups have taken all replicas away.
func (h *Host) vacate(ctx context.Context) error {
	h.mu.Lock()
	ordered := h.registry.replicasLocked()
	var subs []*replica.Session
	for _, s := range h.subscribers.inOrderLocked() {
		if !s.Config().Passive && !s.IsManual() {
			subs = append(subs, s)
		}
	}
	h.mu.Unlock()
	h.rt.Watch.WakeLeaders(ordered)
	h.shut(subs)
	for _, s := range subs {
		if err := h.env.Tasks.Await(ctx, s.Ended()); err != nil {
			return &VacateError{Left: h.Groups(), Also: h.Unsettled(), Err: err}
		}
	}
	h.awaitClosedSessions(ctx)
	asked, reported, turn, told := time.Time{}, h.env.Clock.Now(), 0, 0
	for !h.isVacant() {
		if now := h.env.Clock.Now(); now.Sub(asked) >= replica.LeavingPause {
			asked = now
			h.stopped.askForStopped()
			turn = h.askWaits(turn)
		}
		if now := h.env.Clock.Now(); now.Sub(reported) >= vacateReport {
			reported = now
			told = h.reportLeft(h.Groups(), told)
		}
		err := h.env.Sleep(ctx, vacateInterval)
		if err == nil && h.env.Ctx.Err() != nil {
			err = api.ErrClosed
		}
		if err != nil {
			return &VacateError{Left: h.Groups(), Also: h.Unsettled(), Err: err}
		}
	}
	return nil
}

// isVacant reports whether this node holds no replica, none is about to start again,
// and none is being made: from then on beginCreateLocked refuses, under the same lock.
func (h *Host) isVacant() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.registry.replicasLocked()) > 0 || len(h.registry.creating) > 0 || h.offline.anyRestarting() {
		return false
	}
	// A disk that takes no writes cannot forget them; the groups have.
	return len(h.offline.phases)+len(h.parked.byStructure) == 0 || h.env.Log.Health() != nil
}

// askWaits asks the leaders of a few of the replicas here, in turn, what they wait
// for before they take their replicas from a node that leaves.
func (h *Host) askWaits(turn int) int {
	ordered := h.registry.replicas()
	for range min(maxLeadersAsked, len(ordered)) {
		turn++
		if g := ordered[turn%len(ordered)]; !g.Status().IsLeader && !g.Status().Failed {
			g.Post(replica.CheckStanding{})
		}
	}
	return turn
}

// reportLeft says in the log what is still on a node that leaves, and of some of
// its replicas, of others each time, why.
func (h *Host) reportLeft(left []api.GroupStatus, turn int) int {
	h.env.Logger.Info("leaving", "replicas still here", len(left), "also", h.Unsettled())
	for range min(maxReported, len(left)) {
		turn++
		g := &left[turn%len(left)]
		h.env.Logger.Info("leaving: a replica is still here", "group", g.Group.String(), "role", string(g.Role), "waits", g.Waits)
	}
	return turn
}

// Leaving reports whether Vacate runs, or has ended well.
func (h *Host) Leaving() bool { return h.env.Leaving.Load() }

// joinableLocked says why no replica of a structure can be got at present.
func (h *Host) joinableLocked(s id.Structure) error {
	switch {
	case h.closed:
		return fmt.Errorf("structure %s: %w", s, api.ErrClosed)
	case h.env.Leaving.Load():
		return fmt.Errorf("structure %s: %w", s, api.ErrLeaving)
	}
	return nil
}
