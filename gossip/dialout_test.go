package gossip

import (
	"errors"
	"io"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// controlEnd is one end of a control connection in memory.
type controlEnd struct {
	peer    id.Node
	in, out chan []byte
	closed  chan struct{}
}

func (c *controlEnd) Peer() id.Node { return c.peer }
func (c *controlEnd) Send(b []byte) { c.out <- b }
func (c *controlEnd) Receive() ([]byte, error) {
	select {
	case b := <-c.in:
		return b, nil
	case <-c.closed:
		return nil, io.EOF
	}
}

// connect joins a node that dials out with voting nodes, until disconnect.
func (p *pods) connect(pod *Gossip, voters ...*Gossip) (disconnect func()) {
	closed := make(chan struct{})
	for _, voter := range voters {
		up, down := make(chan []byte, 1024), make(chan []byte, 1024)
		p.work.Go(func() { pod.ServeControl(&controlEnd{voter.config.Node, down, up, closed}) })
		p.work.Go(func() { voter.ServeControl(&controlEnd{pod.config.Node, up, down, closed}) })
	}
	disconnect = sync.OnceFunc(func() { close(closed) })
	p.stops[100+len(p.stops)] = disconnect
	return disconnect
}

// mixedFleet starts two voting nodes and one NonVoting member, and has pod 5, which dials out, find them.
func (p *pods) mixedFleet() (voters []*Gossip, member, outside *Gossip) {
	voters, members := p.fleet(2, 1, func(c Config) Config {
		c.ServesControl = true
		return fleetWithTwoPorts(c)
	})
	return voters, members[0], p.dialingOut(5)
}

func (p *pods) dialingOut(n int) *Gossip {
	c := fleetWithTwoPorts(p.config(n))
	c.NonVoting, c.DialsOut = true, true
	g := p.start(n, c)
	if _, err := g.Join(p.t.Context()); err != nil {
		p.t.Fatal(err)
	}
	return g
}

// expect checks after a wait how the observers list a node.
func (p *pods) expect(wait time.Duration, of *Gossip, holds func(Node) bool, observers ...*Gossip) {
	p.t.Helper()
	time.Sleep(wait)
	for _, g := range observers {
		if n, _ := g.Node(of.config.Node); !holds(n) {
			p.t.Errorf("after %v, %s lists %+v", wait, g.config.BindAddress, n)
		}
	}
}

func isDialingOut(n Node) bool {
	return n.Alive && n.DialsOut && n.NonVoting && n.Address == "" && n.Transport == ""
}

func isDown(n Node) bool { return !n.Alive }

func TestNodeThatDialsOutIsKnownOnlyFromItsControlConnections(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, member, pod := p.mixedFleet()
		all := append(slices.Clone(voters), member)
		p.expect(time.Second, pod, func(n Node) bool { return n.ID.IsZero() }, all...) // its scout was not taken in
		if got := pod.ControlPeers(); len(got) != len(voters) {
			p.t.Errorf("it would connect to %v", got)
		}
		ours, theirs := Replica{Group: id.Group{Structure: id.Structure{1}}, ID: 1}, Replica{Group: id.Group{Structure: id.Structure{2}}, ID: 1}
		member.PublishChanges([]Replica{theirs}, nil)
		p.connect(pod, voters...)
		if err := pod.AwaitListed(p.t.Context()); err != nil {
			p.t.Fatal(err)
		}
		pod.PublishChanges([]Replica{ours}, nil)
		p.expect(time.Minute, pod, isDialingOut, append(all, pod)...)
		p.allAlive(append(all, pod)...)
		for _, g := range append(all, pod) {
			if len(g.Holders(ours.Group.Structure)) != 1 || len(g.Holders(theirs.Group.Structure)) != 1 {
				p.t.Errorf("%s lacks a replica", g.config.BindAddress)
			}
			if got := g.Stats().DialingOut; got != 1 {
				p.t.Errorf("%s counts %d nodes that dial out", g.config.BindAddress, got)
			}
			if members := g.list.Load().NumMembers(); g != pod && members != len(all) {
				p.t.Errorf("the memberlist of %s has %d nodes", g.config.BindAddress, members)
			}
		}
	})
}

func TestClosedControlConnectionProvesNoDeath(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, member, pod := p.mixedFleet()
		first, second := p.connect(pod, voters[0]), p.connect(pod, voters[1])
		p.expect(time.Second, pod, isDialingOut, voters[0], member)
		first()
		p.expect(maxLinger-time.Second, pod, isDialingOut, voters[0])
		p.expect(2*time.Second, pod, isDown, voters[0])
		p.expect(0, pod, isDialingOut, member) // one voting node still lists it
		p.expect(0, voters[0], func(n Node) bool { return n.Alive }, pod)
		second()
		p.expect(maxLinger+time.Second, pod, isDown, voters[1], member)
	})
}

func TestFarewellOfANodeThatDialsOutOutweighsOtherLists(t *testing.T) {
	for name, leaves := range map[string]bool{"stop": false, "leave": true} {
		t.Run(name, func(t *testing.T) {
			withPods(t, false, func(p *pods) {
				voters, member, pod := p.mixedFleet()
				other := p.dialingOut(6)
				p.connect(other, voters...)
				p.connect(pod, voters[0])
				unheard := p.connect(pod, voters[1])
				time.Sleep(time.Second)
				unheard()
				began := time.Now()
				if !leaves {
					pod.SayFarewell(time.Second)
				} else if err := pod.Leave(p.t.Context()); err != nil {
					p.t.Error(err)
				}
				if took := time.Since(began); took > 100*time.Millisecond {
					p.t.Errorf("the farewell took %v", took)
				}
				hasGone := func(n Node) bool { return !n.Alive && n.Left == leaves && n.Stopped != leaves }
				p.expect(100*time.Millisecond, pod, hasGone, voters[0], member, other)
			})
		})
	}
}

func TestMemberThatMissesAPacketAsksForTheList(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, member, pod := p.mixedFleet()
		for _, cut := range []bool{true, false} {
			p.net.SetCut(podIP(1), podIP(3), cut)
			if cut {
				p.connect(pod, voters[0])
				p.expect(200*time.Millisecond, pod, isDown, member)
			}
		}
		p.expect(LAN.timing().retry+time.Second, pod, isDialingOut, member)
		p.stop(1)
		p.expect(time.Minute, pod, isDown, member) // the list ends with its voting node
	})
}

func TestControlConnectionSpeaksOnlyForItsOwnNonVotingNode(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, _, _ := p.mixedFleet()
		self, other := testNode(7), testNode(8)
		end := &controlEnd{self, make(chan []byte, 1), make(chan []byte, 1024), make(chan struct{})}
		defer close(end.closed)
		p.work.Go(func() { voters[0].ServeControl(end) })
		voting := identity{cluster: podCluster, incarnation: 1, servesControl: true}
		send := func(e nodeEvent) (Node, bool) {
			end.in <- encodeMembers(membersUpdate{sender: sender{podCluster, self}, whole: true, entries: []listEntry{{nodeEvent: e}}})
			time.Sleep(time.Second)
			return voters[0].Node(e.node)
		}
		if n, known := send(nodeEvent{node: other, alive: true, identity: voting.withoutAddress()}); known {
			p.t.Errorf("another node is listed: %+v", n)
		}
		if n, known := send(nodeEvent{node: self, alive: true, identity: voting, address: netip.MustParseAddrPort("192.0.2.1:1")}); known {
			p.t.Errorf("a node with an address is listed: %+v", n)
		}
		voting.dialsOut = true
		if n, _ := send(nodeEvent{node: self, alive: true, identity: voting}); !isDialingOut(n) || n.ServesControl {
			p.t.Errorf("the node is listed as %+v", n)
		}
	})
}

func TestMemberThatBeginsToDialOutStaysAlive(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, member, pod := p.mixedFleet()
		p.connect(pod, voters...)
		if err := member.DialOut(); err != nil {
			p.t.Fatal(err)
		}
		p.connect(member, voters...)
		for _, wait := range []time.Duration{time.Second, time.Minute} { // memberlist's word of its leave comes late
			p.expect(wait, member, isDialingOut, voters[0], voters[1], pod)
			p.allAlive(voters[0], voters[1], pod, member)
		}
	})
}

func TestOlderVotingNodeServesNoNodeThatDialsOut(t *testing.T) {
	withPods(t, false, func(p *pods) {
		p.fleet(1, 0, fleetWithTwoPorts)
		pod := p.dialingOut(5)
		if err := CheckDialOut(pod.Nodes()); !errors.Is(err, ErrDialOutUnsupported) || len(pod.ControlPeers()) > 0 {
			p.t.Errorf("got %v, and the peers %v", err, pod.ControlPeers())
		}
	})
}
