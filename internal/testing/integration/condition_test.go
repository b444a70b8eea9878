//go:build system

package integration

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

// watchedNode is a node whose log a test can read.
type watchedNode struct {
	copycat.CopyCat
	mu  sync.Mutex
	log strings.Builder
}

func startWatched(t *testing.T, cfg *copycat.Config) *watchedNode {
	t.Helper()
	n := &watchedNode{}
	cfg.Logger = slog.New(slog.NewTextHandler(n, nil))
	n.CopyCat = start(t, cfg)
	return n
}

func (n *watchedNode) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(p)
}

func (n *watchedNode) hasLogged(text string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Contains(n.log.String(), text)
}

// reports waits for a condition, and checks that Status, the log, the metrics and WaitHealthy agree on it.
func (n *watchedNode) reports(t *testing.T, kind copycat.ConditionKind, cause error) (found copycat.Condition) {
	t.Helper()
	isKind := func(c copycat.Condition) bool { return c.Kind == kind }
	waitStatus(t, n, "condition "+string(kind), func(s copycat.Status) bool {
		i := slices.IndexFunc(s.Conditions, isKind)
		if i >= 0 {
			found = s.Conditions[i]
		}
		return i >= 0 && n.hasLogged(`raised" self=`+s.NodeID+" kind="+string(kind))
	})
	if !errors.Is(found.Cause, cause) || found.Remedy == "" || found.Since.IsZero() {
		t.Errorf("got %+v, want the cause %v", found, cause)
	}
	metrics := nodetest.Samples(t, n)
	if metrics["copycat_conditions"+string(kind)] == "" {
		t.Errorf("no metric for %s", kind)
	}
	if found.Severity != copycat.SeverityCritical {
		return found
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	var unhealthy *copycat.UnhealthyError
	if err := n.WaitHealthy(ctx); !errors.As(err, &unhealthy) || !slices.ContainsFunc(unhealthy.Conditions, isKind) || !errors.Is(err, cause) {
		t.Errorf("WaitHealthy: %v", err)
	}
	if metrics["copycat_critical_conditions"] == "0" {
		t.Error("no critical condition in the metrics")
	}
	return found
}

// recovers waits until the node is healthy, and a condition has cleared.
func (n *watchedNode) recovers(t *testing.T, kind copycat.ConditionKind) {
	t.Helper()
	waitStatus(t, n, "end of "+string(kind), func(s copycat.Status) bool {
		return n.hasLogged(`cleared" self=`+s.NodeID+" kind="+string(kind)) && !slices.ContainsFunc(s.Conditions, func(c copycat.Condition) bool { return c.Kind == kind })
	})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if err := n.WaitHealthy(ctx); err != nil {
		t.Error(err)
	}
}

var errRevoked = errors.New("certificate revoked")

// revocableTLS returns a configuration for mutual TLS, and one whose handshakes fail while revoked is set.
func revocableTLS(t *testing.T, revoked *atomic.Bool) (sound, revocable *tls.Config) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		NotAfter: time.Now().AddDate(1, 0, 0), IsCA: true, BasicConstraintsValid: true,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	sound = &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
		RootCAs:      pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}
	revocable = sound.Clone()
	revocable.VerifyConnection = func(tls.ConnectionState) error {
		if revoked.Load() {
			return errRevoked
		}
		return nil
	}
	return sound, revocable
}

// TestNodeThatCannotConnectIsUnhealthy: gossip shows three live nodes, but one of them completes no
// TLS handshake, so the catalog keeps a single voter.
func TestNodeThatCannotConnectIsUnhealthy(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var revoked atomic.Bool
		revoked.Store(true)
		sound, revocable := revocableTLS(t, &revoked)
		var nodes []*watchedNode
		var peers []string
		for _, secure := range []*tls.Config{sound, sound, revocable} {
			cfg := testConfig(t, "", peers...)
			cfg.TLS = secure
			nodes = append(nodes, startWatched(t, cfg))
			peers = []string{nodes[0].Status().GossipAddress}
		}
		founder, cutOff := nodes[0], nodes[2]
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if err := cutOff.WaitHealthy(ctx); !errors.Is(err, copycat.ErrUnreachable) {
			t.Errorf("WaitHealthy within the grace period: %v", err)
		}
		if c := cutOff.reports(t, copycat.ConditionIsolated, copycat.ErrUnreachable); !errors.Is(c.Cause, errRevoked) {
			t.Errorf("the cause does not name the failed handshake: %v", c)
		}
		if c := founder.reports(t, copycat.ConditionPeerUnreachable, copycat.ErrUnreachable); c.Peer != cutOff.Status().NodeID {
			t.Errorf("wrong peer: %+v", c)
		}
		revoked.Store(false)
		cutOff.recovers(t, copycat.ConditionIsolated)
		founder.recovers(t, copycat.ConditionPeerUnreachable)
	})
}

// TestLostQuorumAndLostStructureAreReported stops the two nodes that hold a pinned structure and the catalog's majority.
func TestLostQuorumAndLostStructureAreReported(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		survivor := startWatched(t, testConfig(t, "here"))
		peer := survivor.Status().GossipAddress
		cfgs := []*copycat.Config{testConfig(t, "there", peer), testConfig(t, "elsewhere", peer)}
		others := []copycat.CopyCat{start(t, cfgs[0]), start(t, cfgs[1])}
		waitStatus(t, survivor, "three voters", func(s copycat.Status) bool { return len(s.Structures) == 1 && hasVoters(s.Structures[0], 3) })
		pinned, err := survivor.AllocateNewDataStructure(copycat.WithVoters(1), copycat.WithPinnedDataCenters("there"))
		if err != nil {
			t.Fatal(err)
		}
		others[0].Shutdown()
		if _, err := survivor.Subscribe(pinned, &nodetest.Counter{}); err != nil {
			t.Fatal(err)
		}
		others[1].Shutdown()
		if c := survivor.reports(t, copycat.ConditionNoReplica, copycat.ErrNoReplica); c.Structure != *pinned {
			t.Errorf("wrong structure: %+v", c)
		}
		survivor.reports(t, copycat.ConditionNoQuorum, copycat.ErrNoQuorum)
		survivor.reports(t, copycat.ConditionVoterDown, copycat.ErrUnderReplicated)
		start(t, cfgs[0])
		start(t, cfgs[1])
		for _, kind := range []copycat.ConditionKind{copycat.ConditionNoReplica, copycat.ConditionNoQuorum, copycat.ConditionVoterDown} {
			survivor.recovers(t, kind)
		}
	})
}

func TestStalledAndFailedStateMachinesAreReported(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		n := startWatched(t, testConfig(t, ""))
		if got := n.Status().Conditions; len(got) != 0 {
			t.Errorf("a fresh node has conditions: %v", got)
		}
		stalled, broken := &nodetest.Failing{Fail: func() {}, GoesOn: make(chan struct{})}, &nodetest.Failing{Fail: func() { panic("bug") }}
		for i, machine := range []copycat.StateMachine{stalled, broken} {
			sub, err := n.Subscribe(&copycat.ID{1, byte(i)}, machine)
			if err == nil {
				err = sub.Send(t.Context(), []byte{1})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		n.reports(t, copycat.ConditionStateMachineFailed, copycat.ErrStateMachine)
		if _, err := n.Subscribe(&copycat.ID{1, 1}, &nodetest.Counter{}); err != nil {
			t.Fatal(err)
		}
		n.recovers(t, copycat.ConditionStateMachineFailed)
		n.reports(t, copycat.ConditionSlowConsumer, copycat.ErrSlowConsumer)
		close(stalled.GoesOn)
		n.recovers(t, copycat.ConditionSlowConsumer)
	})
}
