package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/copycat-replication/copycat/internal/sys/oneport"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// pings reports whether packets pass in both directions.
func pings(from, to *Gossip) bool {
	_, err := from.list.Load().Ping(to.name, net.UDPAddrFromAddrPort(to.address()))
	return err == nil
}

func TestNamedNodesBehindOneIngress(t *testing.T) {
	withPods(t, true, func(p *pods) {
		p.ingress(0, ingressIP)
		var remembered atomic.Pointer[[]string]
		members := p.cluster(func(n int, c *Config) {
			if n == 1 {
				c.Remember = func(addresses []string) { remembered.Store(&addresses) }
			}
		})
		g, last := members[0], testNode(3)
		if n, _ := g.Node(last); n.Address != podSeed(3) || n.Transport != podSeed(3) || !slices.Equal(g.Places(last), []string{podSeed(3)}) {
			p.t.Errorf("the node is shown as %+v, at %v", n, g.Places(last))
		}
		if got, want := *remembered.Load(), []string{oneport.NamedPrefix + podSeed(2), oneport.NamedPrefix + podSeed(3)}; !slices.Equal(got, want) {
			p.t.Errorf("remembered %v, want %v", got, want)
		}
		if !pings(g, members[2]) || !g.Responds(last) {
			p.t.Error("a running node does not answer")
		}
		conn, err := p.net.Host(podIP(7)).Dial(p.t.Context(), joinHostPort(podIP(1), podPort))
		if err != nil {
			p.t.Fatal(err)
		}
		if found, err := Probe(p.t.Context(), conn, nil); err != nil || len(found.Live) > 0 || found.Named[last] != podSeed(3) {
			p.t.Errorf("a probe finds %+v, %v", found, err)
		}
		p.stop(3)
		if g.Responds(last) {
			p.t.Error("a stopped node responds, because its ingress does")
		}
		time.Sleep(time.Minute)
		if !g.Forget(last) {
			p.t.Fatal("the stopped node is still alive")
		}
		time.Sleep(time.Second)
		if got := *remembered.Load(); len(got) != 1 {
			p.t.Errorf("remembered %v after Forget", got)
		}
	})
}

func TestFoundingAsksEveryAddressOfAService(t *testing.T) {
	long.Medium(t)
	for _, useTLS := range []bool{false, true} {
		for name, silent := range map[string][]string{"all answer": nil, "two are down": {podIP(4), podIP(5)}} {
			t.Run(fmt.Sprint(name, ", TLS ", useTLS), func(t *testing.T) {
				withPods(t, useTLS, func(p *pods) {
					p.publish("site.test", append([]string{podIP(1), podIP(2), podIP(3)}, silent...)...)
					if founded := p.founding("site.test:443", podSeed(1), podSeed(2), podSeed(3)); founded != (silent == nil) {
						p.t.Errorf("founded: %v", founded)
					}
				})
			})
		}
	}
}

func TestFoundingBehindAnIngressWithTwoAddresses(t *testing.T) {
	long.Medium(t)
	withPods(t, true, func(p *pods) {
		p.ingress(0, ingressIP, ingressIP2)
		if !p.founding(podSeed(1), podSeed(2), podSeed(3)) {
			p.t.Error("the seeds were taken for one node")
		}
	})
}

func TestDefaultBackendDoesNotAnswerForASilentSeed(t *testing.T) {
	long.Medium(t)
	withPods(t, true, func(p *pods) {
		p.ingress(1, ingressIP)
		if p.founding(podSeed(1), podSeed(2), podSeed(3), podSeed(4)) {
			p.t.Error("founded a cluster although a seed is down")
		}
	})
}

// The member has restarted, so it knows the wiped nodes only from what it remembers. They do not list it.
func TestRestartedMemberCallsWipedNamedNodes(t *testing.T) {
	long.Medium(t)
	withPods(t, false, func(p *pods) {
		c := p.config(4)
		c.Cluster, c.Remembered = podCluster, []string{oneport.NamedPrefix + podSeed(1), oneport.NamedPrefix + podSeed(2), oneport.NamedPrefix + podSeed(3)}
		c.Peers = []string{podSeed(5)}
		g := p.start(4, c)
		g.Found(podCluster)
		other := p.config(5, podSeed(4))
		other.Cluster = podCluster
		p.start(5, other).Found(podCluster)
		time.Sleep(3500 * time.Millisecond) // the next regular round of contacts comes too late
		if p.founding(podSeed(1), podSeed(2), podSeed(3)) {
			p.t.Error("founded a second cluster")
		}
	})
}

func TestSeedsUnderOtherNamesAreNotCalledAgain(t *testing.T) {
	long.Medium(t)
	for name, spell := range map[string]func(int) string{
		"final dot":  func(n int) string { return strings.ToUpper(podName(n)) + ".:443" },
		"other name": func(n int) string { return fmt.Sprintf("other%d.test:443", n) },
		"IP address": func(n int) string { return podIP(n) + ":443" },
	} {
		t.Run(name, func(t *testing.T) {
			withPods(t, true, func(p *pods) {
				p.cluster(func(n int, c *Config) {
					p.publish(fmt.Sprintf("other%d.test", n), podIP(n))
					c.Peers = []string{spell(1), spell(2), spell(3)}
				})
				time.Sleep(30 * time.Second)
				before := p.dials.Load()
				time.Sleep(time.Minute)
				if dials := p.dials.Load() - before; dials > 9 { // each node has a push/pull every 30 s
					p.t.Errorf("three idle nodes dial %d times in a minute", dials)
				}
			})
		})
	}
}

func TestSeedsOfTheOtherKind(t *testing.T) {
	join := func(p *pods, c Config) {
		ctx, cancel := context.WithTimeout(p.t.Context(), 5*time.Second)
		defer cancel()
		if cluster, err := p.start(4, c).Join(ctx); cluster != podCluster {
			p.t.Errorf("joined %s: %v", cluster, err)
		}
	}
	t.Run("two ports, and an ingress", func(t *testing.T) {
		withPods(t, true, func(p *pods) {
			p.ingress(0, ingressIP)
			p.cluster(nil)
			join(p, withTwoPorts(p.config(4, podSeed(2))))
		})
	})
	t.Run("single port, and a gossip port", func(t *testing.T) {
		withPods(t, true, func(p *pods) {
			seed := joinHostPort(podName(1), podGossipPort)
			p.cluster(func(_ int, c *Config) { *c = withTwoPorts(*c); c.Peers = []string{seed} })
			join(p, p.config(4, seed))
		})
	})
}

func TestJoinErrorNamesTheSeed(t *testing.T) {
	withPods(t, true, func(p *pods) {
		p.ingress(0, ingressIP)
		ctx, cancel := context.WithTimeout(p.t.Context(), 3*time.Second)
		defer cancel()
		_, err := p.start(1, p.config(1, podSeed(2))).Join(ctx)
		if p.noAlias(fmt.Sprint(err)); !errors.Is(err, ErrNoCluster) || !strings.Contains(err.Error(), podSeed(2)) {
			p.t.Errorf("Join: %v", err)
		}
	})
}

func TestSwallowedPacketStreamIsDialedAgain(t *testing.T) {
	long.Medium(t)
	withPods(t, true, func(p *pods) {
		p.ingress(0, ingressIP)
		members := p.cluster(nil)
		p.era.Add(1)
		if pings(members[0], members[1]) {
			p.t.Fatal("the ingress still passes the stream")
		}
		time.Sleep(15 * time.Second)
		if p.allAlive(members...); !pings(members[0], members[1]) {
			p.t.Error("packets are still lost")
		}
	})
}

func TestNamedNodesOutlastTheirNameServer(t *testing.T) {
	long.Medium(t)
	withPods(t, false, func(p *pods) {
		members := p.cluster(nil)
		p.names.Clear()
		p.net.Reset(podIP(1), podIP(2))
		time.Sleep(time.Minute)
		if p.allAlive(members...); !pings(members[0], members[1]) || !members[0].Responds(testNode(2)) {
			p.t.Error("a node is not reached at its last address")
		}
	})
}

func TestNamedNodeMoves(t *testing.T) {
	withPods(t, true, func(p *pods) {
		members := p.cluster(nil)
		former := podSeed(3)
		for i, c := range []Config{p.config(4), withTwoPorts(p.config(5)), p.config(6)} {
			p.stop(3)
			c.Node, c.Cluster, c.Incarnation, c.Peers, c.Addresses = testNode(3), podCluster, uint64(2+i), []string{podSeed(1)}, []string{former}
			members[2] = p.start(3, c)
			members[2].Found(podCluster)
			time.Sleep(3 * time.Second)
			former = addressOf(members[2])
			if n, _ := members[1].Node(testNode(3)); !n.Alive || n.Address != former {
				p.t.Fatalf("the node at %s is shown as %+v", former, n)
			}
		}
	})
}

func TestCopyFindsItsOriginalByName(t *testing.T) {
	withPods(t, true, func(p *pods) {
		p.ingress(0, ingressIP)
		original, copied := p.config(1), p.config(2)
		original.Cluster = podCluster
		copied.Node, copied.Cluster, copied.Addresses = original.Node, podCluster, []string{podSeed(1)}
		p.start(1, original)
		if err := p.start(2, copied).CheckUnique(p.t.Context()); !errors.Is(err, ErrDuplicateNode) || !strings.Contains(err.Error(), podSeed(1)) {
			p.t.Errorf("CheckUnique: %v", err)
		}
	})
}

func TestAliasMustMatchTheName(t *testing.T) {
	t.Parallel()
	alias := route{host: "A.test."}.alias()
	if want := netip.MustParseAddr("100::52dc:f5ee:b77a:59de"); alias != want {
		t.Errorf("the alias is %s, but other builds compute %s", alias, want)
	}
	for host, valid := range map[string]bool{"a.test": true, "b.test": false, "": false} {
		meta, _ := identity{host: host}.encode()
		r := newRoutes(nil, LAN.timing())
		err := r.learn(&memberlist.Node{Addr: alias.AsSlice(), Port: 1, Meta: meta})
		if _, known := r.find(alias); known != valid || (err == nil) != valid {
			t.Errorf("host %q: known %v, %v", host, known, err)
		}
	}
}

func TestShowReplacesOnlyAliases(t *testing.T) {
	t.Parallel()
	r := newRoutes(nil, LAN.timing())
	alias := r.add(route{host: "a.test"}, 7)
	for text, want := range map[string]string{
		"at " + alias.String() + ": x":         "at a.test:7: x",
		"Mine: " + alias.Addr().String() + ",": "Mine: a.test,",
		"[100::1]:7":                           "unknown-name:7",
		"[2001:100::1]:7 2100::5":              "[2001:100::1]:7 2100::5",
	} {
		if got := r.show(text); got != want {
			t.Errorf("%q is shown as %q", text, got)
		}
	}
}

func TestInboundPacketStreamsAreBounded(t *testing.T) {
	withPods(t, false, func(p *pods) {
		p.start(1, p.config(1))
		open := func(first ...byte) net.Conn {
			c, err := p.net.Host(podIP(2)).Dial(p.t.Context(), joinHostPort(podIP(1), podPort))
			if err == nil {
				_, err = c.Write(append([]byte{oneport.PacketStream}, first...))
			}
			if err != nil {
				p.t.Fatal(err)
			}
			time.Sleep(time.Microsecond)
			return c
		}
		confirms := func(c net.Conn) bool {
			_, _ = c.Write([]byte{0, 0})
			_, err := c.Read(make([]byte, 1))
			return err == nil
		}
		if confirms(open(0xff, 0xff)) {
			p.t.Error("an oversized frame does not end its stream")
		}
		oldest, second := open(), open()
		for range maxInboundStreams - 1 {
			open()
		}
		if confirms(oldest) || !confirms(second) {
			p.t.Error("not exactly the oldest stream was cut")
		}
	})
}
