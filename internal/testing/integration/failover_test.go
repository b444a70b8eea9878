//go:build system

package integration

import (
	"crypto/tls"
	"crypto/x509"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// securedSites runs three nodes with TLS and a cluster key, 30 and 70 ms from node 0, and 100 ms from one another.
func securedSites(t *testing.T, test func(*testing.T, *virtual.Cluster)) {
	t.Helper()
	sitesWith(t, keyAndTLS, test)
}

// sitesWith is securedSites, whose nodes may do without certificates.
func sitesWith(t *testing.T, has credentials, test func(*testing.T, *virtual.Cluster)) {
	t.Helper()
	certificate := issue(t, func(c *x509.Certificate) { c.DNSNames, c.NotBefore = []string{"node"}, time.Unix(0, 0) })
	roots := x509.NewCertPool()
	roots.AddCert(modelrig.Must(x509.ParseCertificate(certificate.Certificate[0]))(t))
	secure := func(_ int, cfg *copycat.Config) {
		cfg.Profile, cfg.ClusterKey = copycat.WAN, []byte("a key of thirty-two bytes length")
		if !has.tls {
			return
		}
		cfg.TLS = &tls.Config{
			Certificates: []tls.Certificate{*certificate}, ServerName: "node", RootCAs: roots, ClientCAs: roots, ClientAuth: tls.RequireAndVerifyClientCert,
		}
	}
	virtual.Run(t, virtual.Options{Nodes: 3, Configure: secure}, func(t *testing.T, c *virtual.Cluster) {
		c.SetLatency(0, 1, 15*time.Millisecond)
		c.SetLatency(0, 2, 35*time.Millisecond)
		c.SetLatency(1, 2, 50*time.Millisecond)
		time.Sleep(10 * time.Second)
		test(t, c)
	})
}

// longestPut has the two followers write while their leader fails, after a minute in which they exchanged nothing.
func longestPut(t *testing.T, c *virtual.Cluster, phase time.Duration, fail func(node int)) time.Duration {
	t.Helper()
	var maps [3]*kv.Map[int]
	for node := range maps {
		maps[node] = modelrig.Must(kv.Open[int](t.Context(), c.Node(node), "m", kv.WithPlacement(copycat.WithPreferredDataCenter("dc1"))))(t)
	}
	time.Sleep(70 * time.Second)
	var writers sync.WaitGroup
	var longest [2]time.Duration
	end := time.Now().Add(5 * time.Second)
	for i := range longest {
		writers.Go(func() {
			for time.Now().Before(end) {
				began := time.Now()
				if _, err := maps[i+1].Put(t.Context(), "k", i); err != nil {
					t.Error(err)
					return
				}
				longest[i] = max(longest[i], time.Since(began))
			}
		})
	}
	time.Sleep(2*time.Second + phase)
	fail(0)
	writers.Wait()
	return slices.Max(longest[:])
}

// An election takes a pre-vote, a vote and one append, and no handshake. The times are virtual.
func TestFailoverNeedsNoHandshake(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]struct {
		fail  func(*virtual.Cluster, int)
		limit time.Duration
	}{
		"the process is killed": {(*virtual.Cluster).Kill, 550 * time.Millisecond},
		"the site is lost":      {(*virtual.Cluster).Crash, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			var pauses []time.Duration
			for phase := range time.Duration(3) {
				securedSites(t, func(t *testing.T, c *virtual.Cluster) {
					pauses = append(pauses, longestPut(t, c, phase*330*time.Millisecond, func(node int) { event.fail(c, node) }))
				})
			}
			slices.Sort(pauses)
			if t.Log(pauses); pauses[1] > event.limit {
				t.Errorf("the median of the longest puts is above %v", event.limit)
			}
		})
	}
}

// A cut link is the case in which handshakes are part of the pause, because the nodes connect through a relay.
func TestFailoverWithAKeyIsAsFastAsWithCertificates(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const tolerance = 10 * time.Millisecond // for the order of goroutines; a round trip takes at least 30 ms
	for name, fail := range map[string]func(*virtual.Cluster, int){
		"the process is killed": (*virtual.Cluster).Kill,
		"the site is lost":      (*virtual.Cluster).Crash,
		"a link is cut":         func(c *virtual.Cluster, leader int) { c.Cut(leader, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			median := func(has credentials) time.Duration {
				var pauses []time.Duration
				for phase := range time.Duration(9) {
					sitesWith(t, has, func(t *testing.T, c *virtual.Cluster) {
						pauses = append(pauses, longestPut(t, c, phase*110*time.Millisecond, func(node int) { fail(c, node) }))
					})
				}
				slices.Sort(pauses)
				t.Logf("certificates: %t: %v", has.tls, pauses)
				return pauses[len(pauses)/2]
			}
			if key, certificates := median(credentials{key: true}), median(keyAndTLS); key > certificates+tolerance {
				t.Errorf("the median of the longest puts is %v with a key, and %v with certificates", key, certificates)
			}
		})
	}
}
