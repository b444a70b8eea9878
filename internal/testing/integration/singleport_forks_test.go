//go:build system

package integration

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

func nameNode(i int, cfg *copycat.Config) {
	cfg.Hostname, cfg.BindAddress, cfg.SinglePort = fmt.Sprintf("n%d.site.test", i), virtual.Host(i), true
}

func TestCopyOfALoneNamedNode(t *testing.T) {
	t.Parallel()
	for name, hostname := range map[string]string{"under another name": "copy.site.test", "takes the name along": "n0.site.test"} {
		t.Run(name, func(t *testing.T) {
			virtual.Run(t, virtual.Options{Nodes: 1, Configure: nameNode}, func(t *testing.T, c *virtual.Cluster) {
				copied := c.Add(nameNode)
				c.Config(copied).Hostname, c.Config(copied).PeersToContact = hostname, []string{"unknown.site.test"}
				c.Stop(0)
				c.CopyDisk(0, copied)
				c.Restart(0)
				if err := c.Start(copied); !errors.Is(err, copycat.ErrDuplicateNode) {
					t.Errorf("the copy's start returns %v", err)
				}
			})
		})
	}
}

// Without its name server, a site must not take the running primary for lost.
func TestNoPromotionBesideNamedNodesThatDoNotResolve(t *testing.T) {
	t.Parallel()
	configure := func(i int, cfg *copycat.Config) {
		nameNode(i, cfg)
		cfg.DataCenter = fmt.Sprint("dc", i/3)
	}
	virtual.Run(t, virtual.Options{Nodes: 4, Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
		if _, err := kv.Open[int](t.Context(), c.Node(3), "orders"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		c.ForgetNames()
		for primary := range 3 {
			c.Net.Reset(virtual.Host(primary), virtual.Host(3))
		}
		for _, wait := range []time.Duration{0, 2 * time.Minute} {
			time.Sleep(wait)
			if _, err := copycat.Promote(t.Context(), c.Node(3), copycat.PromoteOptions{Force: true}); !errors.Is(err, copycat.ErrPromotionRefused) {
				t.Fatalf("Promote after %v: %v", wait, err)
			}
		}
	})
}

func TestNoPromotionAfterARestartWithoutNames(t *testing.T) {
	t.Parallel()
	configure := func(i int, cfg *copycat.Config) {
		nameNode(i, cfg)
		cfg.DataCenter = fmt.Sprint("dc", i/3)
	}
	unresolved := func(_ context.Context, _, address string) (net.Conn, error) {
		return nil, &net.DNSError{Err: "no such host", Name: address, IsNotFound: true}
	}
	for _, ownDialer := range []bool{false, true} {
		t.Run(fmt.Sprint("own dialer ", ownDialer), func(t *testing.T) {
			virtual.Run(t, virtual.Options{Nodes: 4, Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
				if _, err := kv.Open[int](t.Context(), c.Node(3), "orders"); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				c.Stop(3)
				c.ForgetNames()
				want := "answers" // at its last address
				if ownDialer {
					c.Config(3).Dial, want = unresolved, "does not resolve"
				}
				c.Restart(3)
				time.Sleep(time.Minute)
				_, err := copycat.Promote(t.Context(), c.Node(3), copycat.PromoteOptions{})
				if !errors.Is(err, copycat.ErrPromotionRefused) || !strings.Contains(err.Error(), want) {
					t.Fatalf("Promote: %v", err)
				}
				for primary := range 3 {
					c.Stop(primary)
				}
				// Silence at the last addresses proves nothing, because the nodes may have moved.
				if _, err := copycat.Promote(t.Context(), c.Node(3), copycat.PromoteOptions{}); !errors.Is(err, copycat.ErrPromotionRefused) {
					t.Fatalf("Promote without names: %v", err)
				}
				if _, err := copycat.Promote(t.Context(), c.Node(3), copycat.PromoteOptions{OtherSiteStopped: true}); err != nil {
					t.Fatalf("Promote beside a stopped primary: %v", err)
				}
			})
		})
	}
}

type closeCounter struct {
	net.Listener
	closes atomic.Int64
}

func (l *closeCounter) Close() error {
	l.closes.Add(1)
	return l.Listener.Close()
}

func TestListenerIsClosedOnce(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*copycat.Config){
		"shutdown":       func(*copycat.Config) {},
		"invalid config": func(cfg *copycat.Config) { cfg.Rack = "not\nvalid" },
		"no cluster":     func(cfg *copycat.Config) { cfg.PeersToContact, cfg.JoinTimeout = []string{"peer"}, 10*time.Millisecond },
	} {
		socket, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l, cfg := &closeCounter{Listener: socket}, testConfig(t, "dc")
		cfg.Listener = l
		cfg.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
		change(cfg)
		n, err := copycat.NewCopyCat(cfg)
		if err == nil {
			n.Shutdown()
		}
		if (err == nil) != (name == "shutdown") || l.closes.Load() != 1 {
			t.Errorf("%s: closed %d times; the start returned %v", name, l.closes.Load(), err)
		}
	}
}
