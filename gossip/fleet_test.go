package gossip

import (
	"hash/maphash"
	"math/bits"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

func fleetMember(n int, nonVoting bool, dataCenter string) member {
	return member{
		address:  netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, byte(n >> 8), byte(n)}), podPort),
		identity: identity{transportPort: podPort, nonVoting: nonVoting, dataCenter: dataCenter},
	}
}

func avoidsNone(id.Node) bool { return false }

func TestRingReachesEveryPodThroughFewStreams(t *testing.T) {
	t.Parallel()
	for _, size := range []int{2, 3, 17, 100} {
		fleets := make(map[id.Node]*fleet)
		for n := range size {
			others := make(map[id.Node]member)
			for other := range size {
				others[testNode(other)] = fleetMember(other, true, "")
			}
			own := others[testNode(n)].identity
			delete(others, testNode(n))
			fleets[testNode(n)] = newFleet(testNode(n), own, others, maphash.MakeSeed())
		}
		limit := bits.Len(uint(size))
		for from := range fleets {
			neighbors := make(map[id.Node]bool)
			for to := range fleets {
				for at, hops := from, 0; at != to; hops++ {
					via, _, found := fleets[at].next(to, avoidsNone)
					if !found || hops == limit {
						t.Fatalf("among %d pods, %s is not reached from %s in %d hops", size, to, from, hops)
					}
					if at == from {
						neighbors[via.node] = true
					}
					at = via.node
				}
			}
			if len(neighbors) > limit {
				t.Fatalf("among %d pods, one has streams to %d", size, len(neighbors))
			}
		}
	}
}

func TestPodChoosesItsForwarder(t *testing.T) {
	t.Parallel()
	near, far, twoPorts, pod := testNode(1), testNode(2), testNode(4), testNode(5)
	live := map[id.Node]member{near: fleetMember(1, false, "Oslo"), far: fleetMember(2, false, "lima"), pod: fleetMember(5, true, "lima")}
	live[twoPorts] = member{address: fleetMember(4, false, "").address, identity: identity{dataCenter: "oslo"}}
	f := newFleet(testNode(0), fleetMember(0, true, "oslo").identity, live, maphash.MakeSeed())
	var avoided []id.Node
	for _, want := range []id.Node{near, far, pod} {
		if via, _, _ := f.next(pod, func(voter id.Node) bool { return slices.Contains(avoided, voter) }); via.node != want {
			t.Errorf("without %v the envelope goes to %s, not %s", avoided, via.node, want)
		}
		avoided = append(avoided, want)
	}
}

// fleet starts voting nodes and then pods, as nodes 1, 2, …, and waits until they know one another.
func (p *pods) fleet(voting, nonVoting int, change func(Config) Config) (voters, pods []*Gossip) {
	p.t.Helper()
	var all []*Gossip
	for n := 1; n <= voting+nonVoting; n++ {
		p.publish(podName(n), podIP(n))
		c := p.config(n, podSeed(1))
		if c.Cluster, c.NonVoting = podCluster, n > voting; change != nil {
			c = change(c)
		}
		all = append(all, p.start(n, c))
		all[n-1].Found(podCluster)
	}
	time.Sleep(15 * time.Second)
	// A node that has missed the broadcast of a join learns of it from a later push/pull.
	lacksNodes := func(g *Gossip) bool { return g.Stats().Alive < len(all) }
	for deadline := time.Now().Add(2 * time.Minute); slices.ContainsFunc(all, lacksNodes) && time.Now().Before(deadline); {
		time.Sleep(time.Second)
	}
	p.allAlive(all...)
	return all[:voting], all[voting:]
}

func fleetWithTwoPorts(c Config) Config {
	c.Peers = []string{joinHostPort(podIP(1), podGossipPort)}
	return withTwoPorts(c)
}

// streamsOf returns where a node has streams of packets to.
func streamsOf(g *Gossip) (to []netip.AddrPort) {
	p := g.network.(*sockets).streamed
	p.mu.Lock()
	defer p.mu.Unlock()
	for address := range p.queues {
		to = append(to, address)
	}
	return to
}

func (p *pods) haveAtMostStreams(limit int, pods []*Gossip) {
	p.t.Helper()
	for _, g := range pods {
		if streams := streamsOf(g); len(streams) > limit {
			p.t.Fatalf("%s has %d streams, more than %d", g.config.AdvertiseHost, len(streams), limit)
		}
	}
}

func (p *pods) exchangePackets(pods []*Gossip) {
	p.t.Helper()
	for i, g := range pods {
		if other := pods[(i+3)%len(pods)]; !pings(g, other) {
			p.t.Errorf("%s does not answer %s", other.config.AdvertiseHost, g.config.AdvertiseHost)
		}
	}
}

// neverDie returns a check that no node has taken another one for dead since the call.
func (p *pods) neverDie(nodes []*Gossip) (check func()) {
	began := time.Now()
	return func() {
		p.t.Helper()
		for _, g := range nodes {
			for _, other := range nodes {
				if n, _ := g.Node(other.config.Node); !n.Alive || n.Since.After(began) {
					p.t.Fatalf("%s has taken %s for dead", g.config.AdvertiseHost, other.config.AdvertiseHost)
				}
			}
		}
	}
}

func TestPodsKeepStreamsOnlyToVotingNodes(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, pods := p.fleet(2, 6, nil)
		time.Sleep(20 * time.Second)
		p.exchangePackets(pods)
		p.haveAtMostStreams(len(voters), pods)
	})
}

func TestPodsKeepFewStreamsWithoutVotingNodes(t *testing.T) {
	long.Medium(t)
	withPods(t, false, func(p *pods) {
		voters, pods := p.fleet(2, 16, nil)
		check := p.neverDie(pods)
		p.net.SetPower(podIP(1), false)
		time.Sleep(3 * time.Second) // before gossip notices
		p.exchangePackets(pods)
		p.net.SetPower(podIP(2), false)
		time.Sleep(90 * time.Second)
		p.exchangePackets(pods)
		p.haveAtMostStreams(len(voters)+4, pods)
		check()
	})
}

func TestPodThatIsCutFromVotingNodesGetsItsPackets(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, pods := p.fleet(1, 4, nil)
		check := p.neverDie(slices.Concat(voters, pods))
		p.net.Partition(podIP(1), podIP(2))
		time.Sleep(20 * time.Second)
		p.exchangePackets(pods)
		check()
	})
}

// The voting node still has the former pod's address, where its successor would pass the envelope back.
func TestEnvelopeForAReplacedPodEnds(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, pods := p.fleet(1, 2, nil)
		p.stop(3)
		c := p.config(3, podSeed(1))
		c.Node, c.Cluster, c.NonVoting = testNode(30), podCluster, true
		successor := p.start(3, c)
		stale := envelope{kind: parcelType, hops: maxHops, from: pods[0].config.Node, to: testNode(3), packet: make([]byte, maxSentPacket)}.encode()
		successor.network.(*sockets).forwarder.receive(stale, nil) // before it knows any member
		successor.Found(podCluster)
		time.Sleep(2 * time.Second)
		before := p.net.SentTo(podIP(1), podIP(3))
		voters[0].network.(*sockets).forwarder.receive(stale, nil)
		time.Sleep(10 * time.Millisecond)
		if sent := p.net.SentTo(podIP(1), podIP(3)) - before; sent < maxSentPacket || sent > 3*maxSentPacket {
			p.t.Errorf("one envelope has cost %d bytes", sent)
		}
	})
}

func TestBriefStreamsAreBounded(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, pods := p.fleet(1, 1, nil)
		for n := range 3 * maxBriefStreams {
			pods[0].network.(*sockets).forwarder.send(fleetMember(n, true, "").address, []byte{labelType})
		}
		p.haveAtMostStreams(len(voters)+maxBriefStreams, pods)
	})
}

func TestBriefStreamsOpenNoFasterThanTheyAreAnswered(t *testing.T) {
	withPods(t, false, func(p *pods) {
		_, pods := p.fleet(1, maxOpeningStreams+2, nil)
		streams := pods[0].network.(*sockets).streamed
		sendToAll := func() int {
			for _, other := range pods[1:] {
				streams.send(other.address(), []byte{labelType}, briefStream)
			}
			return len(streamsOf(pods[0])) - 1 // one leads to the voting node
		}
		for n := range pods[1:] {
			p.net.SetLatency(podIP(2), podIP(3+n), 100*time.Millisecond)
		}
		if n := sendToAll(); n != maxOpeningStreams {
			p.t.Errorf("%d streams are being opened", n)
		}
		time.Sleep(time.Second)
		if n := sendToAll(); n != len(pods)-1 {
			p.t.Errorf("after the receipts, there are %d streams", n)
		}
	})
}

func TestVotingNodeThatAnswersLateIsUsedAgain(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, pods := p.fleet(1, 2, nil)
		forwarder, voter := pods[0].network.(*sockets).forwarder, voters[0].config.Node
		forwarder.avoid(voter)
		forwarder.receive(envelope{kind: receiptType, from: voter, to: pods[0].config.Node}.encode(), nil)
		if forwarder.avoids(voter) {
			p.t.Error("the voting node is still avoided")
		}
	})
}

func TestLateReceiptsLengthenTheWaitUntilOneIsInTime(t *testing.T) {
	withPods(t, false, func(p *pods) {
		_, pods := p.fleet(1, 2, nil)
		forwarder := pods[0].network.(*sockets).forwarder
		confirms := func() bool {
			fleet, to := forwarder.streams.routes.fleet.Load(), pods[1].config.Node
			via, kind, _ := fleet.next(to, avoidsNone)
			return forwarder.confirms(via, kind, envelope{from: fleet.self, to: to})
		}
		usual := pods[0].timing.forward
		for round := range 2 {
			p.net.SetLatency(podIP(1), podIP(2), usual*3/4)
			if confirms() {
				p.t.Fatalf("round %d: the first late receipt was awaited", round)
			}
			if time.Sleep(usual); !confirms() {
				p.t.Fatalf("round %d: the second late receipt was not awaited", round)
			}
			p.net.SetLatency(podIP(1), podIP(2), 0)
			if time.Sleep(4 * usual); !confirms() {
				p.t.Fatalf("round %d: no receipt", round)
			}
		}
	})
}
