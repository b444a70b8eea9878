package gossip

import (
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

func TestHalfAttachedNodeDisturbsNobody(t *testing.T) {
	long.Medium(t)
	for name, change := range map[string]func(Config) Config{"one port": nil, "two ports": fleetWithTwoPorts} {
		t.Run(name, func(t *testing.T) {
			withPods(t, false, func(p *pods) {
				healthy, _ := p.fleet(6, 1, change)
				check := p.neverDie(healthy)
				for n := 1; n < 6; n++ {
					p.net.Partition(podIP(n), podIP(7))
				}
				time.Sleep(5 * time.Minute)
				check()
			})
		})
	}
}

// sentence tells a node that memberlist takes another one for dead, and returns how long the node takes to agree.
func sentence(g, victim *Gossip) time.Duration {
	m, _ := g.tracker.member(victim.config.Node)
	began := time.Now()
	g.tracker.inbox.putEvent(nodeEvent{node: victim.config.Node, identity: m.identity, address: m.address})
	for ; m.alive; m, _ = g.tracker.member(victim.config.Node) {
		time.Sleep(time.Millisecond)
	}
	return time.Since(began)
}

func TestDeathIsHeldUnlessThisNodeHasEvidence(t *testing.T) {
	withPods(t, false, func(p *pods) {
		nodes, _ := p.fleet(4, 0, nil)
		g, settle := nodes[0], LAN.timing().settle
		p.stop(2, 3)
		if took := sentence(g, nodes[1]); took < settle || took > settle+10*time.Millisecond {
			p.t.Errorf("a stopped node is dead after %v", took)
		}
		if g.Responds(nodes[2].config.Node) {
			p.t.Fatal("a stopped node responds")
		}
		if took := sentence(g, nodes[2]); took > 10*time.Millisecond {
			p.t.Errorf("a node that was found silent is dead after %v", took)
		}
		// memberlist has not really changed its mind, so no refutation follows.
		if took := sentence(g, nodes[3]); took <= settle || took > 2*settle {
			p.t.Errorf("a node that answers, and refutes nothing, is dead after %v", took)
		}
	})
}
