//go:build system

package integration

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

// ingress routes connections by the name in their TLS hello, drops all others, and records what passes.
type ingress struct {
	*virtual.Cluster
	mu   sync.Mutex
	seen []byte
}

// Write records.
func (g *ingress) Write(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.seen = append(g.seen, b...)
	return len(b), nil
}

// helloReader lets crypto/tls read a hello, and keeps it from answering.
type helloReader struct {
	net.Conn
	from io.Reader
}

func (r helloReader) Read(b []byte) (int, error) { return r.from.Read(b) }
func (helloReader) Write([]byte) (int, error)    { return 0, errors.ErrUnsupported }

func (g *ingress) route(ctx context.Context, front net.Conn) {
	defer func() { _ = front.Close() }()
	var hello bytes.Buffer
	var name string
	_ = tls.Server(helloReader{front, io.TeeReader(front, &hello)}, &tls.Config{GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		name = h.ServerName
		return nil, errors.ErrUnsupported
	}}).Handshake()
	i, err := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(name, "n"), ".site.test"))
	if err != nil {
		return
	}
	back, err := g.Net.Host(balancerHost).Dial(ctx, net.JoinHostPort(virtual.Host(i), strconv.Itoa(g.Config(i).CopyCatPort)))
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(io.MultiWriter(g, back), io.MultiReader(&hello, front))
		_ = back.Close()
	}()
	_, _ = io.Copy(io.MultiWriter(g, front), back)
}

// The second node joins after a snapshot, and then proposes a change.
func TestKeyAlonePassesAnIngressUnread(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	virtual.RunEmpty(t, func(t *testing.T, c *virtual.Cluster) {
		g, ctx := &ingress{Cluster: c}, t.Context()
		l, err := c.Net.Host(balancerHost).Listen(":443")
		noErrors(t, err)
		t.Cleanup(func() { noErrors(t, l.Close()) })
		go func() {
			for front, err := l.Accept(); err == nil; front, err = l.Accept() {
				go g.route(ctx, front)
			}
		}()
		start := func(peers ...string) *kv.Map[string] {
			i := c.Add(func(i int, cfg *copycat.Config) {
				cfg.ClusterKey, cfg.SinglePort, cfg.DataCenter = []byte("sixteen byte key"), true, "dc1" // one site, so nothing is compressed
				cfg.Hostname, cfg.BindAddress, cfg.AdvertiseCopyCatPort = fmt.Sprintf("n%d.site.test", i), virtual.Host(i), 443
				cfg.PeersToContact, cfg.SnapshotEntries = peers, 10
				cfg.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
					return c.Net.Host(virtual.Host(i)).Dial(ctx, l.Addr().String())
				}
			})
			noErrors(t, c.Start(i))
			m, err := kv.Open[string](ctx, c.Node(i), "payroll")
			noErrors(t, err)
			return m
		}
		const early, late = "the salary of Alice", "the salary of Bob"
		_, err = start().Put(ctx, "alice", early)
		noErrors(t, err, copycat.TakeSnapshot(ctx, c.Node(0), copycat.NamedID("payroll")))
		second := start("n0.site.test:443")
		_, err = second.Put(ctx, "bob", late)
		noErrors(t, err, virtual.AwaitPeers(ctx, c.Node(1), 2))

		g.mu.Lock()
		defer g.mu.Unlock()
		if len(g.seen) == 0 || bytes.Contains(g.seen, []byte("salary")) {
			t.Errorf("the ingress has read a value among %d bytes", len(g.seen))
		}
	})
}
