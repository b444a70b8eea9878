//go:build system

package integration

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/creds/pki"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// withStorage starts two voting nodes.
func withStorage(t *testing.T, levelsBehind uint32, test func(*testing.T, *virtual.Cluster)) {
	t.Helper()
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 2, LevelsBehind: levelsBehind}, test)
}

func withoutHostname(_ int, cfg *copycat.Config) { cfg.NonVoting, cfg.Hostname = true, "" }

func putThrough(t *testing.T, cc copycat.CopyCat, within time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	m, err := kv.Open[int](ctx, cc, "stock")
	noErrors(t, err)
	_, err = m.Put(ctx, "tea", 1)
	noErrors(t, err, m.Close(ctx))
}

func TestPodThatNobodyReachesDialsOutAndWarns(t *testing.T) {
	for name, hostname := range map[string]string{"behind a router": virtual.Host(2), "on loopback": "127.0.1.1"} {
		t.Run(name, func(t *testing.T) {
			withStorage(t, 0, func(t *testing.T, c *virtual.Cluster) {
				pod := c.Add(func(_ int, cfg *copycat.Config) {
					cfg.NonVoting, cfg.Hostname, cfg.JoinTimeout = true, hostname, 5*time.Second
				})
				c.MoveBehindNAT(pod)
				for range 2 { // as a new node, and after a restart
					noErrors(t, c.Start(pod))
					putThrough(t, c.Node(pod), 3*time.Second)
					s := c.Node(pod).Status()
					warns := len(s.Conditions) == 1 && s.Conditions[0].Kind == copycat.ConditionAddressUnreachable
					if !s.DialsOut || !warns || c.Node(pod).WaitHealthy(t.Context()) != nil {
						t.Errorf("it dials out: %v, and reports %v", s.DialsOut, s.Conditions)
					}
					c.Stop(pod)
				}
			})
		})
	}
}

// A load balancer may forward to a pod only once the pod is ready. A start that lasted for JoinTimeout would fail the
// default liveness probe of Kubernetes.
func TestPodBehindAClosedAddressStartsQuickly(t *testing.T) {
	withStorage(t, 0, func(t *testing.T, c *virtual.Cluster) {
		pod := c.Add(func(_ int, cfg *copycat.Config) { cfg.NonVoting, cfg.Hostname = true, virtual.Host(2) })
		c.MoveBehindNAT(pod)
		for range 2 { // as a new node, and after a restart
			began := time.Now()
			noErrors(t, c.Start(pod))
			if took := time.Since(began); took > 9*time.Second {
				t.Errorf("the start took %v", took)
			}
			putThrough(t, c.Node(pod), 3*time.Second)
			c.Stop(pod)
		}
	})
}

// No peer can try the pod's address during an outage, so the result of the pod's last start applies.
func TestPodThatRestartsDuringAnOutageKeepsItsMode(t *testing.T) {
	withStorage(t, 0, func(t *testing.T, c *virtual.Cluster) {
		pod := c.Add(func(_ int, cfg *copycat.Config) { cfg.NonVoting, cfg.Hostname = true, virtual.Host(2) })
		restartDuringOutage := func(dialsOut bool) {
			t.Helper()
			for _, node := range []int{pod, 0, 1} {
				c.Kill(node)
			}
			noErrors(t, c.Start(pod), c.Start(0), c.Start(1))
			putThrough(t, c.Node(pod), 20*time.Second)
			if s := c.Node(pod).Status(); s.DialsOut != dialsOut {
				t.Errorf("it dials out: %v, and reports %v", s.DialsOut, s.Conditions)
			}
		}
		c.MoveBehindNAT(pod)
		noErrors(t, c.Start(pod))
		restartDuringOutage(true)
		restartDuringOutage(true)

		c.Stop(pod)
		c.Net.SetRouter(virtual.Host(pod), "")
		noErrors(t, c.Start(pod))
		restartDuringOutage(false)
	})
}

func TestPodThatPeersReachKeepsItsPorts(t *testing.T) {
	withStorage(t, 0, func(t *testing.T, c *virtual.Cluster) {
		pod, began := c.Add(func(_ int, cfg *copycat.Config) { cfg.NonVoting = true }), time.Now()
		noErrors(t, c.Start(pod))
		if s := c.Node(pod).Status(); s.DialsOut || time.Since(began) > time.Second {
			t.Errorf("after %v, it dials out: %v", time.Since(began), s.DialsOut)
		}
	})
}

func TestPodIsNotReadyWithoutAControlConnection(t *testing.T) {
	withStorage(t, 0, func(t *testing.T, c *virtual.Cluster) {
		pod := c.Add(func(i int, cfg *copycat.Config) {
			withoutHostname(i, cfg)
			cfg.JoinTimeout = 3 * time.Second
			cfg.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
				if strings.HasSuffix(address, ":11983") {
					return nil, errors.New("only the gossip port is open")
				}
				return c.Net.Host(virtual.Host(i)).Dial(ctx, address)
			}
		})
		if err := c.Start(pod); !errors.Is(err, copycat.ErrNoCluster) || !strings.Contains(err.Error(), "only the gossip port") {
			t.Errorf("got %v", err)
		}
	})
}

func TestOlderStorageNodesRefuseOnlyPodsThatNeverWorked(t *testing.T) {
	withStorage(t, 1, func(t *testing.T, c *virtual.Cluster) {
		pod, began := c.Add(withoutHostname), time.Now()
		for range 2 { // the second start has the cluster's ID
			if err := c.Start(pod); !errors.Is(err, copycat.ErrConfig) || !strings.Contains(err.Error(), "upgrade all voting nodes") {
				t.Errorf("got %v", err)
			}
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the refusals took %v", took)
		}
		// With its own dialer, a pod could always listen on loopback, for example at the end of a tunnel.
		tunneled := c.Add(func(i int, cfg *copycat.Config) {
			withoutHostname(i, cfg)
			cfg.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
				return c.Net.Host(virtual.Host(i)).Dial(ctx, address)
			}
		})
		if err := c.Start(tunneled); err == nil || !strings.Contains(err.Error(), "listen on 127.0.0.1") { // a simulated machine has no loopback
			t.Errorf("the pod has not tried to listen: %v", err)
		}
	})
}

func TestPodReturnsAfterADayOffline(t *testing.T) {
	long.Only(t)
	withStorage(t, 0, func(t *testing.T, c *virtual.Cluster) {
		pod := c.Add(withoutHostname)
		noErrors(t, c.Start(pod))
		m, err := kv.Open[int](t.Context(), c.Node(pod), "stock")
		noErrors(t, err)
		heal := c.Isolate(pod)
		putThrough(t, c.Node(0), time.Minute)
		time.Sleep(24 * time.Hour)
		c.MoveBehindNAT(pod)
		heal()
		began := time.Now()
		if e, err := m.Get(t.Context(), "tea"); err != nil || e.Value != 1 {
			t.Errorf("it reads %d: %v", e.Value, err)
		}
		_, err = m.Put(t.Context(), "milk", 2)
		if t.Log("it writes after", time.Since(began)); err != nil || time.Since(began) > 15*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

// The balancer ends connections that are idle for 20 s.
func TestPodsBehindNATFollowARotationBehindABalancer(t *testing.T) {
	long.Only(t)
	t.Parallel()
	behindBalancer(t, keyAndTLS, func(t *testing.T, c *proxiedCluster) {
		var pods []int
		for range 2 {
			pod := c.Add(func(i int, cfg *copycat.Config) {
				withoutHostname(i, cfg)
				cfg.PeersToContact, cfg.Profile = c.Config(0).PeersToContact, copycat.WAN
				if c.Config(0).Dial != nil {
					cfg.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
						_, port, _ := strings.Cut(address, ".site.test:")
						return c.Net.Host(virtual.Host(i)).Dial(ctx, net.JoinHostPort(balancerHost, port))
					}
				}
			})
			c.Net.SetLatency(balancerHost, virtual.Host(pod), simulatedLatency)
			c.secure(pod, c.dir, keyAndTLS)
			noErrors(t, c.Start(pod))
			pods = append(pods, pod)
		}
		step := func(err error) {
			noErrors(t, err)
			for _, p := range c.Running() {
				noErrors(t, nodeOf(t, p.Node).ReloadCredentials())
			}
			c.MoveBehindNAT(pods...) // new handshakes must succeed with the reloaded files
			for _, pod := range pods {
				c.commit(pod)
			}
			time.Sleep(45 * time.Second)
		}
		files := c.files(c.dir)
		files.put("others", firstKey+"\n"+secondKey)
		_, err := pki.AddAuthority(c.dir, time.Now())
		step(err)
		files.put("key", secondKey)
		_, _, err = pki.Renew(c.dir, nil, time.Now(), time.Now().AddDate(1, 0, 0))
		step(err)
		files.put("others", "")
		step(pki.DropAuthorities(c.dir))
		c.restart(pods[0], c.dir, keyAndTLS)
		c.commit(pods[0])
		for _, p := range c.Running() {
			if s := p.Node.Status(); len(s.Conditions) > 0 || s.DialsOut != slices.Contains(pods, p.Index) {
				t.Errorf("node %d dials out: %v, and reports %v", p.Index, s.DialsOut, s.Conditions)
			}
		}
	})
}
