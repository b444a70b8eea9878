//go:build system

package standby_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// nameNode gives a node a single port, and a name that contains its address.
func nameNode(i int, cfg *copycat.Config) {
	cfg.Hostname, cfg.BindAddress, cfg.SinglePort = virtual.Host(i)+".site.test", virtual.Host(i), true
}

// useDial restarts each node with a Dial of its own. Its lookups get no answer while the returned flag is set.
func (s sites) useDial() (nameServerHangs *atomic.Bool) {
	nameServerHangs = new(atomic.Bool)
	for i := range s.Len() {
		s.Stop(i)
		s.Config(i).Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
			if nameServerHangs.Load() { // a net.Dialer reports that only when its time is up
				virtual.Sleep(ctx, 10*time.Second)
				return nil, &net.DNSError{Err: "i/o timeout", Name: address, IsTimeout: true}
			}
			return s.Net.Host(virtual.Host(i)).Dial(ctx, strings.Replace(address, ".site.test", "", 1))
		}
		s.ok(s.Start(i))
	}
	return nameServerHangs
}

func TestPromotionAmongNamedNodes(t *testing.T) {
	t.Parallel()
	good, foreign := ownAuthority(t), ownAuthority(t)
	for _, has := range []struct{ TLS, Dial bool }{{false, false}, {true, false}, {false, true}, {true, true}} {
		secure := func(_ int, cfg *copycat.Config) {
			if has.TLS {
				cfg.TLS, cfg.ClusterKey = good.Clone(), bytes.Repeat([]byte{1}, 32)
			}
		}
		t.Run(fmt.Sprintf("%+v", has), func(t *testing.T) {
			twoSites(t, 1, func(_ *testing.T, s sites) {
				if has.Dial {
					s.useDial()
				}
				restartStandby := func() { s.Kill(1); s.ok(s.Start(1)) }
				s.put(s.open(0, "m"), "k", 1)
				s.settle()
				s.ok(copycat.AwaitStandby(s.within(time.Minute), s.Node(0), copycat.NamedID("m")))
				restartStandby()
				s.refused(1, copycat.PromoteOptions{Force: true}, "n0", "answers")
				if has.TLS {
					s.Config(1).TLS = foreign
					restartStandby()
					s.refused(1, copycat.PromoteOptions{}, "n0", "runs")
					s.Config(1).TLS = good
				}

				heal := s.loseA()
				restartStandby()
				s.promote(1, copycat.PromoteOptions{})
				s.expect(1, "m", "k", 1)
				s.put(s.open(1, "m"), "k", 2)

				heal()
				s.startA()
				s.expect(0, "m", "k", 2)
				s.settle()
				s.expectPrimary(0, "b")
			}, nameNode, secure)
		})
	}
}

// The transport's dials take longer than a promotion's probe, so most probes end before any dial has failed.
func TestNoPromotionWhileTheNameServerHangs(t *testing.T) {
	twoSites(t, 1, func(_ *testing.T, s sites) {
		nameServerHangs := s.useDial()
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		nameServerHangs.Store(true)
		s.Net.Reset(virtual.Host(0), virtual.Host(1))
		for range 20 {
			time.Sleep(700 * time.Millisecond)
			s.refused(1, copycat.PromoteOptions{}, "n0", "does not resolve")
		}
		s.Crash(0)
		s.promote(1, copycat.PromoteOptions{OtherSiteStopped: true})
		s.expect(1, "m", "k", 1)
	}, nameNode)
}

func TestNoPromotionWhileTheProgramsProxyIsDown(t *testing.T) {
	twoSites(t, 1, func(_ *testing.T, s sites) {
		s.put(s.open(0, "m"), "k", 1)
		s.settle()
		s.Stop(1)
		s.Config(1).Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return s.Net.Host(virtual.Host(1)).Dial(ctx, net.JoinHostPort(virtual.Host(1), "1080")) // it is refused
		}
		s.ok(s.Start(1))
		s.refused(1, copycat.PromoteOptions{}, "n0", "may be running", "-other-site-stopped")
	}, nameNode)
}

// Over this link a handshake with TLS outlasts the probe, so the primary site is not heard in time.
func TestNoPromotionBesideADistantPrimary(t *testing.T) {
	t.Parallel()
	for _, roundTrip := range []time.Duration{800 * time.Millisecond, 1200 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			twoSites(t, 1, func(_ *testing.T, s sites) {
				s.put(s.open(0, "m"), "k", 1)
				s.settle()
				s.SetLatency(0, 1, roundTrip/2)
				s.Kill(1)
				s.ok(s.Start(1))
				s.refused(1, copycat.PromoteOptions{}, "n0")
				s.loseA()
				time.Sleep(time.Minute)
				s.promote(1, copycat.PromoteOptions{})
			}, nameNode, func(_ int, cfg *copycat.Config) { cfg.ClusterKey = bytes.Repeat([]byte{1}, 32) })
		})
	}
}

// Over this link a dial returns within the probe, but no handshake does.
func TestNoPromotionBesideAPrimaryBeyondTheProbe(t *testing.T) {
	twoSites(t, 1, func(_ *testing.T, s sites) {
		s.open(0, "m")
		s.settle()
		s.SetLatency(0, 1, silenceTime*2/5)
		s.restart(1)
		s.refused(1, copycat.PromoteOptions{}, "n0", "may be running", "-other-site-stopped")
		s.loseA()
		s.promote(1, copycat.PromoteOptions{OtherSiteStopped: true})
	}, nameNode, func(_ int, cfg *copycat.Config) { cfg.ClusterKey = bytes.Repeat([]byte{1}, 32) })
}
