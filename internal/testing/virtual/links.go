package virtual

import (
	"fmt"
	"time"
)

// cut selects directions between machines.
type cut func(from, to int) bool

// CutWhere cuts the directions that selected accepts, until heal or Heal is called. Cuts may overlap.
func (c *Cluster) CutWhere(what string, selected func(from, to int) bool) (heal func()) {
	key := (*cut)(&selected)
	c.Note("cut %s", what)
	c.changeCuts(func() { c.cuts[key] = true })
	return func() {
		c.Note("heal %s", what)
		c.changeCuts(func() { delete(c.cuts, key) })
	}
}

// Isolate cuts all links of a machine.
func (c *Cluster) Isolate(i int) (heal func()) {
	return c.CutWhere(linksOf(i), func(from, to int) bool { return from == i || to == i })
}

// Cut cuts the link between two machines, in both directions.
func (c *Cluster) Cut(a, b int) (heal func()) {
	return c.CutWhere(link(a, b), func(from, to int) bool { return from == a && to == b || from == b && to == a })
}

// MoveBehindNAT puts machines behind one router with a new public address. See memnet.Network.SetRouter.
func (c *Cluster) MoveBehindNAT(machines ...int) {
	c.mu.Lock()
	public := fmt.Sprint("203.0.113.", 1+c.moves%MaxNodes) // a range for documentation
	c.moves++
	c.mu.Unlock()
	for _, i := range machines {
		c.Note("move node %d behind NAT at %s", i, public)
		c.Net.SetRouter(c.address(i), public)
	}
}

// Heal ends all cuts.
func (c *Cluster) Heal() {
	c.Note("heal all links")
	c.changeCuts(func() { clear(c.cuts) })
}

// SetLatency sets the delay between two machines, each way.
func (c *Cluster) SetLatency(a, b int, oneWay time.Duration) {
	c.Note("delay %s by %v", link(a, b), oneWay)
	c.Net.SetLatency(c.address(a), c.address(b), oneWay)
}

func (c *Cluster) changeCuts(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	c.applyCutsLocked()
}

func (c *Cluster) applyCutsLocked() {
	for from := range c.machines {
		for to := range c.machines {
			isCut := false
			for selected := range c.cuts {
				isCut = isCut || from != to && (*selected)(from, to)
			}
			c.Net.SetCut(c.machines[from].address, c.machines[to].address, isCut)
		}
	}
}

func linksOf(i int) string { return fmt.Sprint("all links of node ", i) }
func link(a, b int) string { return fmt.Sprintf("the link between node %d and node %d", a, b) }
