//go:build system

package integration

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/creds/pki"
	"github.com/copycat-replication/copycat/internal/structure/backup"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/wal"
)

var keyAndTLS = credentials{key: true, tls: true}

// longestPause writes through a node while during runs, and returns the longest time that one write took.
func longestPause(t *testing.T, cc copycat.CopyCat, during func()) (longest time.Duration) {
	t.Helper()
	m, err := kv.Open[int](t.Context(), cc, "pulse")
	noErrors(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for virtual.Sleep(ctx, 100*time.Millisecond) {
			began := time.Now()
			if _, err := m.Put(ctx, "k", 1); err != nil && ctx.Err() == nil {
				t.Errorf("a write has failed: %v", err)
			}
			longest = max(longest, time.Since(began))
		}
	})
	during()
	stop()
	writer.Wait()
	return longest
}

func TestSwitchToOnePortAndBackPausesNoWrite(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	wan := func(_ int, cfg *copycat.Config) {
		cfg.Profile, cfg.ClusterKey = copycat.WAN, []byte("sixteen byte key")
	}
	virtual.Run(t, virtual.Options{Nodes: 3, Configure: wan}, func(t *testing.T, c *virtual.Cluster) {
		for step := range 6 {
			i, single := step%3, step < 3
			pause := longestPause(t, c.Node((i+1)%3), func() {
				noErrors(t, virtual.AwaitPeers(t.Context(), c.Node(i), 3))
				c.Stop(i)
				c.Config(i).SinglePort = single
				noErrors(t, c.Start(i), virtual.AwaitPeers(t.Context(), c.Node(i), 3))
				time.Sleep(15 * time.Second)
			})
			if pause > 2*time.Second { // a restart that changes no setting can also take a second
				t.Errorf("step %d: a write took %v", step, pause)
			}
			own := c.Node(i).Status()
			if isSingle := own.GossipAddress == own.CopyCatAddress; isSingle != single {
				t.Errorf("step %d: the node is at %s, and gossips at %s", step, own.CopyCatAddress, own.GossipAddress)
			}
			for _, p := range c.Running() {
				s := p.Node.Status()
				followed := slices.ContainsFunc(s.Nodes, func(o copycat.NodeStatus) bool { return o.GossipAddress == own.GossipAddress })
				if !followed || alive(s) != 3 || len(s.Conditions) > 0 {
					t.Errorf("step %d: node %d has the nodes %+v, and the conditions %v", step, p.Index, s.Nodes, s.Conditions)
				}
			}
		}
	})
}

func TestSecurityIsSwitchedOnBehindABalancer(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for name, before := range map[string]credentials{"key and TLS": {}, "TLS": {key: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			behindBalancer(t, before, func(_ *testing.T, c *proxiedCluster) {
				round := func(has credentials, says string) {
					for i := range proxiedNodes {
						c.restart(i, c.dir, has)
						c.commit(i)
					}
					c.awaitCondition(copycat.ConditionPlainTraffic, says)
				}
				round(credentials{true, true, copycat.SecurityAccept}, `SecurityMode "prefer"`)
				round(credentials{true, true, copycat.SecurityPrefer}, `SecurityMode "strict"`)
				round(keyAndTLS, "")
				round(credentials{true, true, copycat.SecurityPrefer}, `SecurityMode "strict"`)
				round(credentials{true, true, copycat.SecurityAccept}, `SecurityMode "prefer"`)
				round(before, "")
			})
		})
	}
}

func TestKeyAndCAAreReloadedBehindABalancer(t *testing.T) {
	long.Only(t)
	t.Parallel()
	behindBalancer(t, keyAndTLS, func(t *testing.T, c *proxiedCluster) {
		files := c.files(c.dir)
		// Each step breaks all connections, so that new handshakes must succeed with the reloaded files.
		step := func(err error) {
			noErrors(t, err)
			for i := range proxiedNodes {
				noErrors(t, nodeOf(t, c.Node(i)).ReloadCredentials())
			}
			for i := range proxiedNodes {
				c.Net.Reset(balancerHost, virtual.Host(i))
			}
			c.commit(int(c.writes) % proxiedNodes)
		}
		files.put("others", firstKey+"\n"+secondKey)
		_, err := pki.AddAuthority(c.dir, time.Now())
		step(err)
		files.put("key", secondKey)
		_, _, err = pki.Renew(c.dir, nil, time.Now(), time.Now().AddDate(1, 0, 0))
		step(err)
		files.put("others", "")
		step(pki.DropAuthorities(c.dir))
		c.restart(0, c.dir, keyAndTLS) // it has never seen the former key and CA
		c.commit(0)
		c.staysQuiet(func() { time.Sleep(2 * time.Minute) })
	})
}

// A node that took its peers for stopped would advise a recovery or a promotion.
func TestRejectedCertificateIsNamedBehindABalancer(t *testing.T) {
	long.Only(t)
	t.Parallel()
	behindBalancer(t, keyAndTLS, func(t *testing.T, c *proxiedCluster) {
		otherCA := t.TempDir()
		c.issue(otherCA)
		c.restart(2, otherCA, keyAndTLS)
		time.Sleep(3 * time.Minute) // gossip would have given its verdict
		c.awaitCondition(copycat.ConditionCredentialsRejected, "certificate")
		for i := range proxiedNodes {
			s := c.Node(i).Status()
			callsItDown := slices.ContainsFunc(s.Conditions, func(one copycat.Condition) bool { return strings.Contains(one.String(), "is down") })
			if alive(s) != proxiedNodes || callsItDown {
				t.Errorf("node %d sees %d nodes alive, and has the conditions %v", i, alive(s), s.Conditions)
			}
		}
		c.restart(2, c.dir, keyAndTLS)
		c.commit(2)
		c.awaitCondition(copycat.ConditionCredentialsRejected, "")
	})
}

// A balancer checks a port by connecting, and then closes or resets the connection.
func TestHealthChecksAreNotLogged(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const checker = "192.0.2.201"
	for name, has := range map[string]credentials{"plain": {}, "secured": keyAndTLS} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			behindBalancer(t, has, func(t *testing.T, c *proxiedCluster) {
				c.staysQuiet(func() {
					for check := range 30 {
						conn, err := c.Net.Host(checker).Dial(t.Context(), fmt.Sprint(virtual.Host(0), ":", c.Config(0).CopyCatPort))
						noErrors(t, err)
						if time.Sleep(time.Millisecond); check%2 == 0 {
							c.Net.Reset(checker, virtual.Host(0))
						}
						noErrors(t, conn.Close())
						time.Sleep(2 * time.Second)
					}
				})
			})
		})
	}
}

func TestIdleTimeoutOfABalancerBreaksNothing(t *testing.T) {
	long.Only(t)
	t.Parallel()
	behindBalancer(t, keyAndTLS, func(t *testing.T, c *proxiedCluster) {
		l, err := lock.Open(t.Context(), c.Node(1), "printer")
		noErrors(t, err)
		hold, err := l.Lock(t.Context())
		noErrors(t, err)
		orders, err := kv.Open[uint64](t.Context(), c.Node(2), "orders")
		noErrors(t, err)
		c.staysQuiet(func() {
			before := leadersAndTerms(t, c.Node(0))
			for _, idle := range []time.Duration{balancerIdle, balancerIdle + time.Second, 3 * time.Minute} {
				time.Sleep(idle)
				leadersAndTerms(t, c.Node(2))
				began := time.Now()
				_, err := orders.Put(t.Context(), "tea", 0)
				if noErrors(t, err); time.Since(began) > 100*time.Millisecond {
					t.Errorf("after %v without a write, a write took %v", idle, time.Since(began))
				}
			}
			if after := leadersAndTerms(t, c.Node(0)); !slices.Equal(before, after) {
				t.Errorf("the leaders and terms were %v, and are %v", before, after)
			}
		})
		noErrors(t, hold.Context().Err())
	})
}

// leadersAndTerms waits until a node names all its leaders. A closed connection makes the followers of an idle
// structure forget theirs until its next heartbeat.
func leadersAndTerms(t *testing.T, cc copycat.CopyCat) []string {
	t.Helper()
	for deadline := time.Now().Add(300 * time.Millisecond); ; time.Sleep(10 * time.Millisecond) {
		var leaders []string
		allNamed := true
		for _, s := range cc.Status().Structures {
			leaders = append(leaders, fmt.Sprint(s.ID, " ", s.Leader, " ", s.Term))
			allNamed = allNamed && s.Leader != ""
		}
		if allNamed {
			return leaders
		}
		if time.Now().After(deadline) {
			t.Fatalf("a structure stays without a leader: %v", leaders)
		}
	}
}

func TestBackupShutdownAndRestoreBehindABalancer(t *testing.T) {
	t.Parallel()
	behindBalancer(t, keyAndTLS, func(t *testing.T, c *proxiedCluster) {
		c.commit(1)
		data, _ := takeBackup(t, c.Node(2), copycat.BackupOptions{})
		former := c.Node(0).Status().ClusterID
		for i := range proxiedNodes {
			began := time.Now()
			if c.Stop(i); time.Since(began) > 10*time.Second {
				t.Errorf("node %d took %v to shut down", i, time.Since(began))
			}
		}
		time.Sleep(time.Second) // the balancer passes the ends on
		if conns, listeners := c.Net.Open(); conns != 0 || listeners != proxiedNodes {
			t.Errorf("%d connections are open, and %d listeners beside the balancer's", conns, listeners-proxiedNodes)
		}
		for i := range proxiedNodes {
			c.Wipe(i)
		}
		target := backup.Target{Clock: node.SystemClock{}, FS: c.Disk(0), Cold: wal.NewMemCold(), Dir: c.Config(0).CopyCatDataDir}
		_, err := backup.Restore(t.Context(), bytes.NewReader(data), target, backup.RestoreOptions{})
		noErrors(t, err)
		c.startAll(0, 1, 2)
		c.commit(2)
		if c.Node(2).Status().ClusterID == former {
			t.Error("the restored cluster has the former ID")
		}
	})
}

func TestOnePortSendsFewMoreIdleBytes(t *testing.T) {
	long.Only(t)
	t.Parallel()
	idleBytes := func(single bool) (sent int64) {
		configure := func(_ int, cfg *copycat.Config) { cfg.Profile, cfg.SinglePort = copycat.WAN, single }
		virtual.Run(t, virtual.Options{Nodes: 3, Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
			openWords(t, c.Node(0), "words", "one")
			time.Sleep(3 * time.Minute)
			before := c.Net.Sent()
			time.Sleep(10 * time.Minute)
			sent = c.Net.Sent() - before
		})
		return sent
	}
	two, one := idleBytes(false), idleBytes(true)
	t.Logf("in 10 minutes, without IP and TCP headers: %d bytes with two ports, %d with one", two, one)
	if one > two+two/10 {
		t.Error("one port costs more than a tenth more")
	}
}
