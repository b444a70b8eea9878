//go:build system

package integration

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node/creds/pki"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

const (
	proxiedNodes = 3
	balancerHost = "192.0.2.200"
	// balancerIdle is shorter than the transport's own idle timeout, so the balancer ends connections first.
	balancerIdle = 20 * time.Second
)

// proxiedCluster is three nodes with single ports behind a TCP balancer, in virtual time. The balancer passes no UDP,
// and closes idle connections. It has a port for each node.
type proxiedCluster struct {
	*virtual.Cluster
	t      *testing.T
	dir    string // of the credential files, which all nodes share
	logs   [proxiedNodes]*watchedNode
	writes uint64
}

// behindBalancer runs a test with nodes that advertise the balancer's IP address, and again with nodes that have names.
func behindBalancer(t *testing.T, has credentials, test func(*testing.T, *proxiedCluster)) {
	t.Helper()
	for kind, named := range map[string]bool{"by address": false, "by name": true} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			virtual.RunEmpty(t, func(t *testing.T, cluster *virtual.Cluster) {
				c := &proxiedCluster{Cluster: cluster, t: t, dir: t.TempDir()}
				c.issue(c.dir)
				for range proxiedNodes {
					i := c.Add(func(i int, cfg *copycat.Config) { c.configure(i, cfg, named) })
					c.secure(i, c.dir, has)
					c.balance(i)
				}
				c.startAll(0, 1, 2)
				c.commit(0)
				test(t, c)
			})
		})
	}
}

// issue writes a cluster key, a CA and a certificate for all nodes.
func (c *proxiedCluster) issue(dir string) {
	_, err := pki.Issue(dir, []pki.Node{{Name: "tls", Hosts: []string{balancerHost, "*.site.test"}}}, time.Now(), time.Now().AddDate(1, 0, 0))
	noErrors(c.t, err)
	c.files(dir).put("key", firstKey)
	c.files(dir).put("others", "")
}

func (c *proxiedCluster) files(dir string) *securedCluster { return &securedCluster{t: c.t, dir: dir} }

// secure sets the credentials for a node's next start.
func (c *proxiedCluster) secure(i int, dir string, has credentials) {
	c.files(dir).configure(c.Config(i), has)
}

func balancerPort(i int) int { return 7000 + i }

func (c *proxiedCluster) configure(i int, cfg *copycat.Config, named bool) {
	hostname := func(int) string { return balancerHost }
	if named {
		hostname = func(i int) string { return fmt.Sprintf("n%d.site.test", i) }
		cfg.Dial = func(ctx context.Context, _, address string) (net.Conn, error) { // as if all names stood for the balancer
			_, port, _ := strings.Cut(address, ".site.test:")
			return c.Net.Host(virtual.Host(i)).Dial(ctx, net.JoinHostPort(balancerHost, port))
		}
	}
	cfg.SinglePort, cfg.Profile, cfg.BootstrapExpect = true, copycat.WAN, proxiedNodes
	cfg.Hostname, cfg.BindAddress, cfg.AdvertiseCopyCatPort = hostname(i), virtual.Host(i), balancerPort(i)
	for peer := range proxiedNodes {
		cfg.PeersToContact = append(cfg.PeersToContact, net.JoinHostPort(hostname(peer), strconv.Itoa(balancerPort(peer))))
	}
	c.logs[i] = new(watchedNode)
	cfg.Logger = slog.New(slog.NewMultiHandler(cfg.Logger.Handler(), slog.NewTextHandler(c.logs[i], nil)))
}

// dialBackend connects from the balancer to a node's own port.
func (c *proxiedCluster) dialBackend(ctx context.Context, i int) (net.Conn, error) {
	return c.Net.Host(balancerHost).Dial(ctx, net.JoinHostPort(virtual.Host(i), strconv.Itoa(c.Config(i).CopyCatPort)))
}

// balance forwards the balancer's port for a node until the test ends.
func (c *proxiedCluster) balance(i int) {
	c.Net.SetLatency(balancerHost, virtual.Host(i), simulatedLatency)
	l, err := c.Net.Host(balancerHost).Listen(fmt.Sprint(":", balancerPort(i)))
	noErrors(c.t, err)
	c.t.Cleanup(func() { noErrors(c.t, l.Close()) })
	go func() {
		for front, err := l.Accept(); err == nil; front, err = l.Accept() {
			go c.forward(front, i)
		}
	}()
}

func (c *proxiedCluster) forward(front net.Conn, i int) {
	defer func() { _ = front.Close() }()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
	defer cancel()
	back, err := c.dialBackend(ctx, i)
	if err != nil {
		return
	}
	end := func() { _, _ = front.Close(), back.Close() }
	idle := time.AfterFunc(balancerIdle, end)
	defer idle.Stop()
	carry := func(to, from net.Conn) {
		_, _ = io.Copy(to, io.TeeReader(from, postponer{idle})) // any error ends the connection
		end()
	}
	go carry(front, back)
	carry(back, front)
}

// postponer restarts the idle timer at each write.
type postponer struct{ idle *time.Timer }

func (p postponer) Write(b []byte) (int, error) {
	p.idle.Reset(balancerIdle)
	return len(b), nil
}

func (c *proxiedCluster) startAll(machines ...int) {
	c.t.Helper()
	errs := make([]error, proxiedNodes)
	var starts sync.WaitGroup
	for _, i := range machines {
		starts.Go(func() { errs[i] = c.Start(i) })
	}
	starts.Wait()
	noErrors(c.t, errs...)
}

func (c *proxiedCluster) restart(i int, dir string, has credentials) {
	c.t.Helper()
	c.Stop(i)
	c.secure(i, dir, has)
	noErrors(c.t, c.Start(i))
}

// commit writes through one node, checks that no earlier write is lost, and waits until all nodes are healthy.
func (c *proxiedCluster) commit(i int) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Minute)
	defer cancel()
	orders, err := kv.Open[uint64](ctx, c.Node(i), "orders")
	noErrors(c.t, err)
	if c.writes > 0 {
		last, err := orders.Get(ctx, "tea")
		if noErrors(c.t, err); last.Value != c.writes {
			c.t.Fatalf("node %d reads %d after write %d", i, last.Value, c.writes)
		}
	}
	c.writes++
	_, err = orders.Put(ctx, "tea", c.writes)
	noErrors(c.t, err)
	for _, p := range c.Running() {
		noErrors(c.t, virtual.AwaitPeers(ctx, p.Node, proxiedNodes))
	}
}

// closedByBalancer matches the end of a connection, which a node's reader or its writer may notice first.
var closedByBalancer = regexp.MustCompile(`.*msg="connection broke".*(closed by the other side|connection reset by peer).*\n`)

// staysQuiet runs during, and expects that no node logs anything meanwhile, or has a condition afterwards.
// Only the idle connections that the balancer closes may be logged.
func (c *proxiedCluster) staysQuiet(during func()) {
	c.t.Helper()
	time.Sleep(time.Minute) // the placement settles
	for _, l := range c.logs {
		l.mu.Lock()
		l.log.Reset()
		l.mu.Unlock()
	}
	during()
	for i, l := range c.logs {
		l.mu.Lock()
		logged := closedByBalancer.ReplaceAllString(l.log.String(), "")
		l.mu.Unlock()
		if found := c.Node(i).Status().Conditions; logged != "" || len(found) > 0 {
			c.t.Errorf("node %d has the conditions %v, and has logged:\n%s", i, found, logged)
		}
	}
}

// awaitCondition waits until every node has a condition of that kind with the text, or none if the text is empty.
func (c *proxiedCluster) awaitCondition(kind copycat.ConditionKind, text string) {
	c.t.Helper()
	all := c.files(c.dir)
	for _, p := range c.Running() {
		all.nodes = append(all.nodes, p.Node)
	}
	all.await(kind, text)
}
