package gossip

import "time"

// SetCohort changes the cohort that this node advertises (Node.Cohort). It waits
// at most a second until a packet carries the change.
func (g *Gossip) SetCohort(cohort uint32) {
	if !g.enter() {
		return
	}
	defer g.owned.Done()
	if err := g.say(func(i *identity) { i.cohort = cohort }); err != nil {
		g.log.Error("identity does not fit", "error", err)
		return
	}
	g.mu.Lock()
	g.notifyLocked()
	g.mu.Unlock()
	g.advertise(time.Second)
}
