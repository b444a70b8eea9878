package main

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/statustext"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/sys/release"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

func (p *process) httpStatus(t *testing.T, path string) int {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	resp, err := client.Get(p.ready["http"] + path)
	noError(t, err)
	noError(t, resp.Body.Close())
	return resp.StatusCode
}

func (c *servedCluster) awaitReplica(t *testing.T, name, what string, holds func(nodestatus.Structure) bool) {
	t.Helper()
	pollUntil(t, what+" on "+name, func() bool {
		s, err := nodestatus.Ask(t.Context(), c.dir(name))
		noError(t, err)
		return slices.ContainsFunc(s.Structures, holds)
	})
}

func hasThreeVoters(g nodestatus.Structure) bool {
	voters, dead := statustext.CountVoters(g)
	return voters == 3 && dead == 0 && !g.Joint
}

func TestServeFiveCommands(t *testing.T) {
	long.Only(t)
	t.Parallel()
	c := serveCluster(t, "a", "b", "c")
	for name, p := range c.nodes {
		c.awaitReplica(t, name, "a catalog with three voters", hasThreeVoters)
		pollUntil(t, name+" is ready", func() bool { return p.httpStatus(t, "/readyz") == http.StatusOK })
		if !strings.HasPrefix(p.ready["http"], "http://127.0.0.1:") || p.httpStatus(t, "/metrics") != http.StatusOK {
			t.Errorf("%s does not serve metrics on loopback: %v", name, p.ready)
		}
		if got := p.httpStatus(t, "/healthz/"); got != http.StatusNotFound {
			t.Errorf("a mistyped probe got %d", got)
		}
	}

	ca, err := os.ReadFile(c.dir("certs/ca.crt"))
	noError(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	conn, err := tls.Dial("tcp", c.nodes["a"].ready["copycat"], &tls.Config{RootCAs: roots})
	noError(t, err)
	if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "certificate required") {
		t.Errorf("a client without a certificate got %v", err)
	}
	_ = conn.Close() // the node has closed it

	expect(t, 1, "not confirmed", "leave", c.dir("c"))
	expect(t, 1, "the node has not left", "leave", "-yes", "-timeout", "1ns", c.dir("c"))
	expect(t, 0, "has left", "leave", "-yes", c.dir("c"))
	c.nodes["c"].succeeds(t)
	c.awaitReplica(t, "a", "a catalog without c", func(g nodestatus.Structure) bool { return len(g.Members) == 2 })
	c.nodes["a"].stop(t, syscall.SIGTERM)
	c.nodes["b"].stop(t, os.Interrupt)
}

func TestProbesPortShowsNothingElse(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	p := serveCluster(t).serve(t, "a", "-probes", "0")
	probes := &process{ready: map[string]string{"http": p.ready["probes"]}}
	for _, path := range []string{"/livez", "/readyz"} {
		pollUntil(t, path+" succeeds", func() bool { return probes.httpStatus(t, path) == http.StatusOK })
	}
	for _, path := range []string{"/", "/status.json", "/metrics", "/readyz/", "/readyz/metrics", "/readyz/../metrics", "/readyz%2fmetrics"} {
		if got := probes.httpStatus(t, path); got != http.StatusNotFound {
			t.Errorf("%s got %d", path, got)
		}
	}
	if got := p.httpStatus(t, "/metrics"); got != http.StatusOK {
		t.Errorf("the other port answers /metrics with %d", got)
	}
	p.stop(t, syscall.SIGTERM)
}

func TestServeStaysAfterLeave(t *testing.T) {
	long.Only(t)
	t.Parallel()
	c := serveCluster(t, "a")
	expect(t, 1, copycat.ErrNoOtherNode.Error(), "leave", "-yes", c.dir("a"))
	expect(t, 0, "created", "certs", c.dir("certs"), "added=127.0.0.1")
	p := c.serve(t, "added", "-stay")
	c.awaitReplica(t, "added", "a leader", func(g nodestatus.Structure) bool { return g.Leader != "" })
	expect(t, 0, "has left", "leave", "-yes", c.dir("added"))
	pollUntil(t, "the node has stopped", func() bool { return p.httpStatus(t, "/metrics") == http.StatusServiceUnavailable })
	if got := p.httpStatus(t, "/livez"); got != http.StatusOK {
		t.Errorf("/livez is %d, so a supervisor would restart the node", got)
	}
	p.stop(t, syscall.SIGTERM)
}

// An interrupted wait for peers must not count as "no peer answered".
func TestServeStoppedWhileJoiningCreatesNoCluster(t *testing.T) {
	long.Only(t)
	t.Parallel()
	c := serveCluster(t, "a")
	silent, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	noError(t, err)
	defer func() { noError(t, silent.Close()) }()
	p := spawn(t, c.root, slices.Concat([]string{"serve"}, c.flags("b"), []string{"-bootstrap", "-join-timeout", "1h", "-peers", silent.Addr().String()})...)
	noError(t, silent.SetDeadline(time.Now().Add(2*time.Minute)))
	conn, err := silent.Accept()
	noError(t, err)
	p.stop(t, syscall.SIGTERM)
	noError(t, conn.Close())
	if got, want := c.serve(t, "b").ready["cluster"], c.nodes["a"].ready["cluster"]; got != want {
		t.Errorf("the node is in cluster %s, want %s", got, want)
	}
}

// Each application site is lost in turn. For a while, the third site is the only running node with the last write.
func TestServeAsThirdSite(t *testing.T) {
	long.Only(t)
	t.Parallel()
	c := serveCluster(t)
	a, b := c.program(t, "a"), c.program(t, "b")
	c.serve(t, "c")
	await(t, a, "a catalog of three voters", calm(3, 1))
	id, err := a.AllocateNewDataStructure()
	noError(t, err)
	settled(t, []copycat.CopyCat{a, b})
	b.Shutdown()
	sub := subscribe(t, a, id)
	sub.propose <- []byte("without-b")
	sub.await(t, "without-b")

	c.nodes["c"].kill(t)
	a.Shutdown()
	c.serve(t, "c")
	sub = subscribe(t, c.program(t, "b"), id)
	sub.await(t, "without-b")
	sub.propose <- []byte("without-a")
	sub.await(t, "without-a")
}

// The subscriber is a founding voter, because replicas retain their log for five minutes after a join.
func TestServeCompactsWithOneSubscriber(t *testing.T) {
	long.Only(t)
	t.Parallel()
	c := serveCluster(t, "a", "b")
	app := c.program(t, "c", "-snapshot-entries", "100")
	await(t, app, "a catalog of three voters", calm(3, 1))
	id, err := app.AllocateNewDataStructure(copycat.WithVoters(3))
	noError(t, err)
	sub, err := app.Subscribe(id, new(nodetest.Counter))
	noError(t, err)
	const written = 1400 // one entry each; a replica keeps 1,024 entries before its snapshot
	add := func() {
		_, err := sub.Propose(t.Context(), []byte{1})
		noError(t, err)
	}
	for range written {
		add()
	}
	for name := range c.nodes {
		pollUntil(t, name+" has compacted its log", func() bool {
			report, err := operator.Inspect(c.dir(name), false)
			return err == nil && slices.ContainsFunc(report.Groups, func(g operator.Group) bool { return g.Structure == id.String() && g.First > 100 })
		})
	}
	app.Shutdown()

	var restored nodetest.Counter
	sub, err = c.program(t, "app", "-non-voting").Subscribe(id, &restored)
	noError(t, err)
	if add(); restored.Value() != written+1 {
		t.Errorf("a new subscriber counts %d changes, want %d", restored.Value(), written+1)
	}
}

func TestServeRefusesBadArguments(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer func() { noError(t, taken.Close()) }()
	dir := t.TempDir() + "/data"
	with := func(args ...string) []string {
		return append([]string{"serve", "-dir", dir, "-port", "0", "-gossip-port", "0"}, args...)
	}
	expect(t, 2, "argument 8 is unexpected", with("-bootstrap", "false")...)
	expect(t, 2, "neither a port nor host:port", with("-http", "70000")...)
	expect(t, 2, "-tls-dir: the path is empty", with("-tls-dir", "")...)
	expect(t, 2, "needs a fixed CopyCatPort", with("-advertise-port", "1")...)
	expect(t, 1, "-http: listen", with("-http", taken.Addr().String())...)
	if _, err := os.Stat(dir); err == nil {
		t.Error("a refused start created the data directory")
	}
}

func TestHTTPAddress(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"": "", "80": "127.0.0.1:80", ":80": "127.0.0.1:80", "0.0.0.0:80": "0.0.0.0:80", "[::1]:80": "[::1]:80", "http://localhost:80/": "localhost:80",
	} {
		if got, err := httpAddress(text); got != want || err != nil {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestVersion(t *testing.T) {
	t.Parallel()
	expect(t, 0, runtime.Version(), "version")
	expect(t, 0, ", release "+release.Number+"\n", "version")
	expect(t, 0, "feature level", "--version")
}
