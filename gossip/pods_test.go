package gossip

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
)

func TestPodsLeaveWithoutWaitingForBroadcasts(t *testing.T) {
	for name, change := range map[string]func(Config) Config{"one port": nil, "two ports": fleetWithTwoPorts} {
		t.Run(name, func(t *testing.T) {
			withPods(t, false, func(p *pods) {
				voters, pods := p.fleet(2, 7, change)
				staying, leaving := slices.Concat(voters, pods[:3]), pods[3:]
				began := time.Now()
				var leaves sync.WaitGroup
				for _, g := range leaving {
					leaves.Go(func() {
						if err := errors.Join(g.Leave(p.t.Context()), g.Close()); err != nil {
							p.t.Error(err)
						}
					})
				}
				leaves.Wait()
				if took := time.Since(began); took >= LAN.memberlist().GossipInterval {
					p.t.Errorf("leaving took %v", took)
				}
				for _, wait := range []time.Duration{100 * time.Millisecond, 20 * time.Second} {
					time.Sleep(wait)
					for _, g := range staying {
						for _, gone := range leaving {
							if n, _ := g.Node(gone.config.Node); n.Alive || !n.Left {
								p.t.Fatalf("after %v, %s shows %+v", wait, g.config.AdvertiseHost, n)
							}
						}
					}
				}
			})
		})
	}
}

func TestPodsThatStopAreDownAndHaveNotLeft(t *testing.T) {
	for name, change := range map[string]func(Config) Config{"one port": nil, "two ports": fleetWithTwoPorts} {
		t.Run(name, func(t *testing.T) {
			withPods(t, false, func(p *pods) {
				voters, pods := p.fleet(2, 5, change)
				stop := func(g *Gossip) {
					began := time.Now()
					g.SayFarewell(time.Second)
					if err := g.Close(); err != nil || time.Since(began) > 100*time.Millisecond {
						p.t.Errorf("after %v, Close returns %v", time.Since(began), err)
					}
				}
				for _, g := range pods[2:] {
					stop(g)
				}
				for _, wait := range []time.Duration{100 * time.Millisecond, 20 * time.Second} {
					time.Sleep(wait)
					for _, g := range slices.Concat(voters, pods[:2]) {
						for _, gone := range pods[2:] {
							if n, known := g.Node(gone.config.Node); !known || n.Alive || n.Left || !n.Stopped {
								p.t.Fatalf("after %v, %s shows %+v", wait, g.config.AdvertiseHost, n)
							}
						}
					}
				}
				for _, g := range slices.Concat(voters, pods[:2]) { // the last pods wait for no node that has gone
					stop(g)
				}
			})
		})
	}
}

func TestVotingNodesHearAtOnceThatAPodIsLeaving(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, pods := p.fleet(3, 1, nil)
		p.net.SetPower(podIP(3), false)
		for _, leaving := range []bool{true, false} {
			began := time.Now()
			pods[0].SetLeaving(leaving)
			time.Sleep(time.Millisecond)
			for _, g := range voters[:2] {
				if n, _ := g.Node(pods[0].config.Node); !n.Alive || n.Left != leaving || time.Since(began) > 10*time.Millisecond {
					p.t.Errorf("%v after SetLeaving(%v), a voting node shows %+v", time.Since(began), leaving, n)
				}
			}
		}
	})
}

func TestLeaveBesideSilentVotingNodesSaysSo(t *testing.T) {
	withPods(t, false, func(p *pods) {
		_, pods := p.fleet(1, 2, nil)
		p.net.SetPower(podIP(1), false)
		pods[0].SetLeaving(true)
		if err := pods[0].Leave(p.t.Context()); !errors.Is(err, errNoVoterAnswers) {
			p.t.Errorf("Leave returns %v", err)
		}
		if n, _ := pods[1].Node(pods[0].config.Node); n.Alive || !n.Left {
			p.t.Errorf("the other pod shows %+v", n)
		}
	})
}

func TestFarewellHoldsForOneProcess(t *testing.T) {
	t.Parallel()
	g, pod := newGossip(testConfig(0)), testNode(1)
	defer g.cancel()
	isAliveAfterEvent := func(incarnation uint64) bool {
		g.tracker.takeEvent(nodeEvent{node: pod, alive: true, identity: identity{incarnation: incarnation, nonVoting: true}})
		n, _ := g.Node(pod)
		return n.Alive
	}
	farewell := hello{sender: sender{node: pod}, incarnation: 1, farewell: hasLeft}
	isAliveAfterEvent(1)
	if g.tracker.takeHello(farewell); isAliveAfterEvent(1) {
		t.Error("a late event revives a process that has left")
	}
	if !isAliveAfterEvent(2) {
		t.Error("the next process is not admitted")
	}
	g.tracker.takeHello(farewell)
	if n, _ := g.Node(pod); !n.Alive {
		t.Error("a late farewell ends the next process")
	}
}

// A job that leaves right after its start is gone before the broadcast of its join has reached every node.
func TestFarewellThatOvertakesTheJoinHolds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g, job := newGossip(testConfig(0)), testNode(1)
		defer g.cancel()
		isListedAfterEvent := func(alive bool) bool {
			g.tracker.takeEvent(nodeEvent{node: job, alive: alive, identity: identity{incarnation: 1, nonVoting: true}})
			_, listed := g.Node(job)
			return listed
		}
		g.tracker.takeHello(hello{sender: sender{node: job}, incarnation: 1, farewell: hasLeft})
		if isListedAfterEvent(true) || isListedAfterEvent(false) {
			t.Error("a process that has left is shown as running, or as failed")
		}
		time.Sleep(g.timing.keep)
		if g.tracker.expire(); !isListedAfterEvent(true) {
			t.Error("the farewell is never forgotten")
		}
	})
}

// No packet passes, so only push/pulls bring news.
func TestPodCatchesUpOnAJoinThatItHasMissed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, 3, WAN)
		w.start(0)
		w.wire.deafen(wireAddress(1))
		c := testConfig(1, wireAddress(0))
		c.Profile, c.Cluster, c.NonVoting, c.Transport = WAN, testCluster(1), true, w.wire.end(1)
		pod, err := Start(c)
		if err != nil {
			t.Fatal(err)
		}
		w.nodes[1] = pod
		pod.Found(testCluster(1))
		time.Sleep(time.Second)
		w.start(2)
		w.until(2*time.Second, "the pod knows the later node", func() bool { return pod.Stats().Alive == 3 })
	})
}

func TestPodAsksVotingNodesForTheListsOfPods(t *testing.T) {
	t.Parallel()
	const retry = 10
	voter, pod, teller := testNode(1), testNode(2), testNode(3)
	d := newDirectory(testNode(0), 1, defaultLimits)
	d.own.nonVoting = true
	for _, node := range []id.Node{voter, pod, teller} {
		if err := d.setAlive(node, 1, 1); err != nil {
			t.Fatal(err)
		}
		d.setNonVoting(node, node != voter)
	}
	now := int64(1)
	asks := func(when string, allowed ...id.Node) {
		t.Helper()
		now += 100 * retry
		if requests := d.wants(now, retry, 1, 8); len(requests) != 1 || !slices.Contains(allowed, requests[0].from) {
			t.Fatalf("%s it asks %+v", when, requests)
		}
	}
	asks("after its join", voter)
	d.answeredBy(voter, nil)
	news := []version{{pod, epoch{incarnation: 1}, 1}}
	d.compare(teller, news, now)
	for range voterAsks {
		asks("after a reminder", voter)
	}
	asks("when that does not help", pod, teller)
	d.compare(teller, news, now)
	d.setDead(voter, now)
	asks("without voting nodes", pod, teller)
}

func TestRequestOfANodeThatIsNotKnownYetIsAnswered(t *testing.T) {
	withPods(t, false, func(p *pods) {
		voters, _ := p.fleet(1, 0, nil)
		tracker, newcomer := voters[0].tracker, testNode(2)
		for _, about := range []id.Node{testNode(1), testNode(7), testNode(1)} {
			tracker.inbox.putMessage(encodeWant(sender{podCluster, newcomer}, []version{{node: about}}))
		}
		time.Sleep(time.Second)
		before := p.dials.Load()
		tracker.inbox.putEvent(nodeEvent{node: newcomer, alive: true, address: fleetMember(2, true, "").address})
		time.Sleep(time.Millisecond)
		if dials := p.dials.Load() - before; dials != 2 {
			p.t.Errorf("%d dials, not one answer and one request", dials)
		}
	})
}

// It runs in real time, because only a real timer fires after its deadline.
func TestPodLeavesBesideASilentVoter(t *testing.T) {
	t.Parallel()
	c := testConfig(1)
	c.Cluster, c.NonVoting = testCluster(1), true
	pod := start(t, c)
	silent, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = silent.Close() })
	if err := pod.leaveThrough([]netip.AddrPort{silent.Addr().(*net.TCPAddr).AddrPort()}); !errors.Is(err, errNoVoterAnswers) {
		t.Errorf("the error is %v", err)
	}
}

func TestJitterOfATimeThatHasPassedIsZero(t *testing.T) {
	t.Parallel()
	g := newGossip(testConfig(0))
	defer g.cancel()
	for _, d := range []time.Duration{0, -time.Nanosecond, -time.Hour} {
		if got := g.contacts.jitter(d); got != 0 {
			t.Errorf("%v becomes %v", d, got)
		}
	}
}
