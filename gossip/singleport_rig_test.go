package gossip

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/sys/oneport"
	"github.com/copycat-replication/copycat/internal/testing/memnet"
)

const (
	podPort, podGossipPort = 443, 7946
	ingressIP, ingressIP2  = "10.9.0.1", "10.9.0.2"
)

func podName(n int) string { return fmt.Sprintf("pod%d.site.test", n) }
func podIP(n int) string   { return fmt.Sprint("10.1.0.", n) }
func podSeed(n int) string { return joinHostPort(podName(n), podPort) }

// pods is a network in memory with a name service, on which nodes have a single port. It fails the test if an alias is logged.
type pods struct {
	t      *testing.T
	net    *memnet.Network
	useTLS bool
	names  sync.Map // of []netip.Addr
	dials  atomic.Int64
	era    atomic.Int64 // the ingress swallows what is written to connections of an earlier one
	work   sync.WaitGroup
	stops  map[int]func()
}

func withPods(t *testing.T, useTLS bool, test func(*pods)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &pods{t: t, net: memnet.New(), useTLS: useTLS, stops: make(map[int]func())}
		for n := range 8 {
			p.publish(podName(n), podIP(n))
		}
		defer func() {
			for _, stop := range p.stops {
				stop()
			}
			p.work.Wait()
			time.Sleep(time.Hour) // for memberlist's timers
		}()
		test(p)
	})
}

func (p *pods) publish(name string, ips ...string) {
	var addresses []netip.Addr
	for _, ip := range ips {
		addresses = append(addresses, netip.MustParseAddr(ip))
	}
	p.names.Store(name, addresses)
}

// Write takes the log.
func (p *pods) Write(line []byte) (int, error) {
	p.noAlias(string(line))
	return len(line), nil
}

func (p *pods) noAlias(text string) {
	if strings.Contains(text, "100::") {
		p.t.Errorf("an alias is shown: %s", text)
	}
}

type podHost struct {
	*memnet.Host
	p *pods
}

func (h podHost) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	if found, known := h.p.names.Load(strings.ToLower(strings.TrimSuffix(host, "."))); known {
		return found.([]netip.Addr), nil
	}
	return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}

func (h podHost) Dial(ctx context.Context, address string) (net.Conn, error) {
	h.p.dials.Add(1)
	host, port, _ := splitHostPort(address)
	found, err := h.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return nil, err
	}
	return h.Host.Dial(ctx, netip.AddrPortFrom(found[0], port).String())
}

// config is that of a named node.
func (p *pods) config(n int, peers ...string) Config {
	c := testConfig(n, peers...)
	c.Profile, c.AdvertiseHost, c.BindAddress, c.BindPort, c.TransportPort = LAN, podName(n), podIP(n), podPort, podPort
	c.Network = &oneport.Port{Base: podHost{p.net.Host(podIP(n)), p}, Single: true, TLS: p.useTLS}
	c.Logger = slog.New(slog.NewTextHandler(p, &slog.HandlerOptions{Level: slog.LevelDebug}))
	c.Founding.Store, c.Founding.Waiting = func(string) error { return nil }, p.noAlias
	return c
}

func withTwoPorts(c Config) Config {
	c.AdvertiseHost, c.BindPort, c.Network.(*oneport.Port).Single = c.BindAddress, podGossipPort, false
	return c
}

// serve handles each connection to an address on a goroutine, until stop.
func (p *pods) serve(ip string, handle func(net.Conn)) (stop func()) {
	l, err := p.net.Host(ip).Listen(joinHostPort(ip, podPort))
	if err != nil {
		p.t.Fatal(err)
	}
	p.work.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			p.work.Go(func() { handle(c) })
		}
	})
	return func() {
		_ = l.Close()
		p.net.Crash(ip)
	}
}

// start runs a node as pod n. It sorts the port's connections as the transport does.
func (p *pods) start(n int, c Config) *Gossip {
	port := c.Network.(*oneport.Port)
	g, err := Start(c)
	if err != nil {
		p.t.Fatal(err)
	}
	unserve := func() {}
	if port.Single {
		unserve = p.serve(c.BindAddress, func(conn net.Conn) {
			if _, err := port.Sort(p.t.Context(), conn); err != oneport.ErrTaken {
				_ = conn.Close()
			}
		})
	}
	p.stops[n] = func() {
		_ = g.Close()
		unserve()
	}
	return g
}

func (p *pods) stop(pods ...int) {
	for _, n := range pods {
		p.stops[n]()
		delete(p.stops, n)
	}
}

// ingress makes all pods' names lead to proxies that route by SNI. They pass other connections to fallback, unless that is 0.
func (p *pods) ingress(fallback int, ips ...string) {
	backends := map[string]int{"": fallback}
	for n := 1; n < 8; n++ {
		p.publish(podName(n), ips...)
		backends[podName(n)] = n
	}
	for i, ip := range ips {
		p.stops[-1-i] = p.serve(ip, func(c net.Conn) {
			defer func() { _ = c.Close() }()
			name, read := readServerName(c)
			backend, err := p.net.Host(ip).Dial(p.t.Context(), joinHostPort(podIP(backends[strings.ToLower(name)]), podPort))
			if err != nil {
				return
			}
			era := p.era.Load()
			p.work.Go(func() {
				_, _ = io.Copy(forgetful{backend, p, era}, io.MultiReader(read, c))
				_ = backend.Close()
			})
			_, _ = io.Copy(c, backend)
		})
	}
}

type forgetful struct {
	io.Writer
	p   *pods
	era int64
}

func (w forgetful) Write(b []byte) (int, error) {
	if w.p.era.Load() != w.era {
		return len(b), nil
	}
	return w.Writer.Write(b)
}

func readServerName(c net.Conn) (name string, read *bytes.Buffer) {
	read = new(bytes.Buffer)
	_ = tls.Server(readOnly{c, io.TeeReader(c, read)}, &tls.Config{GetConfigForClient: func(h *tls.ClientHelloInfo) (*tls.Config, error) {
		name = h.ServerName
		return nil, io.EOF
	}}).Handshake()
	return name, read
}

type readOnly struct {
	net.Conn
	from io.Reader
}

func (c readOnly) Read(b []byte) (int, error) { return c.from.Read(b) }
func (readOnly) Write([]byte) (int, error)    { return 0, io.ErrClosedPipe }

var podCluster = id.Cluster{15: 42}

// cluster starts pods 1 to 3 as members, and waits until they know one another.
func (p *pods) cluster(change func(n int, c *Config)) (members []*Gossip) {
	for n := 1; n <= 3; n++ {
		c := p.config(n, podSeed(1))
		if c.Cluster = podCluster; change != nil {
			change(n, &c)
		}
		members = append(members, p.start(n, c))
		members[n-1].Found(podCluster)
	}
	time.Sleep(5 * time.Second)
	p.allAlive(members...)
	return members
}

func (p *pods) allAlive(members ...*Gossip) {
	p.t.Helper()
	for _, g := range members {
		if alive := g.Stats().Alive; alive != len(members) {
			p.t.Fatalf("node %s sees %d of %d nodes: %+v", g.config.AdvertiseHost, alive, len(members), g.Nodes())
		}
	}
}

// founding starts pods 1 to 3 without a cluster. It reports whether one of them founds a cluster within a minute.
func (p *pods) founding(seeds ...string) (founded bool) {
	ctx, cancel := context.WithTimeout(p.t.Context(), time.Minute)
	defer cancel()
	var found atomic.Bool
	var all sync.WaitGroup
	for n := 1; n <= 3; n++ {
		c := p.config(n, seeds...)
		c.Node, c.Founding.Expect = testNode(10+n), 3
		g := p.start(n, c)
		all.Go(func() {
			if founds, _ := g.AwaitFounding(ctx); founds {
				found.Store(true)
				cancel()
			}
		})
	}
	all.Wait()
	return found.Load()
}
