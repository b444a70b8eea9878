//go:build unix

package admin

import (
	"context"
	"errors"
	"net"
	"net/http/httptest"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/sys/release"
	"github.com/copycat-replication/copycat/structures/kv"
)

// startNamed starts nodes that are named after their data centers, and creates the map "orders".
func startNamed(t *testing.T, nodes int, change ...func(*copycat.Config)) *copycattest.Cluster {
	t.Helper()
	cluster := copycattest.StartCluster(t, nodes, append(change, func(c *copycat.Config) { c.NodeName = "node-" + c.DataCenter })...)
	_, err := kv.Open[string](t.Context(), cluster.Nodes[0], "orders")
	must(t, err)
	return cluster
}

func servePage(t *testing.T, cc copycat.CopyCat) (url string) {
	server := httptest.NewServer(Handler(cc))
	t.Cleanup(server.Close)
	return server.URL
}

// awaitVerdict waits until the title and the largest text agree on a word.
func (b *browser) awaitVerdict(word string) {
	b.t.Helper()
	b.await(`document.title === ` + quote(word+" · CopyCat") + ` && $("#verdict strong").textContent === ` + quote(word))
}

// hide brings another tab to the front.
func (b *browser) hide() {
	b.t.Helper()
	b.call("Target.createTarget", `{"url": "about:blank"}`)
	b.await(`document.hidden`)
}

func TestOutdatedPageClaimsNoHealthInBrowser(t *testing.T) {
	b := startBrowser(t)
	cc := startNamed(t, 1).Nodes[0]
	b.resize(1280, 900)
	b.open(servePage(t, cc))
	b.awaitVerdict("Healthy")
	b.awaitText("#nodes [data-heading=Version]", release.Number)

	t.Log("paused, also after a search")
	b.click("#live")
	b.awaitVerdict("Paused")
	b.click("#search")
	b.call("Input.insertText", `{"text": "orders"}`)
	b.awaitText("#range", "1–1 of 1")
	b.awaitVerdict("Paused")
	b.click("#live")
	b.awaitVerdict("Healthy")

	t.Log("hidden while its node stops")
	b.hide()
	b.awaitVerdict("Paused")
	cc.Shutdown()
	b.call("Page.bringToFront", "{}")
	b.awaitVerdict("No status")
	b.awaitText("#verdict", "The data below is from")

	t.Log("drawn again for a phone")
	b.evaluate(`window.phone = matchMedia("(max-width: 600px)"), phone.onchange = () => window.redrawn = true`)
	b.resize(360, 700)
	b.await(`window.redrawn && !document.body.innerText.includes("Healthy")`)
}

func TestFiltersInBrowser(t *testing.T) {
	b := startBrowser(t)
	url := servePage(t, startNamed(t, 2).Nodes[0])

	t.Log("bad parameters are named, and the others apply")
	b.open(url + "/?problems=true&key=%3Cb%3E&q=cat")
	b.awaitText("#ignored", `problems is "true": want a number from 0 to 1`)
	b.awaitText("#ignored", `key is "<b>"`)
	b.awaitText("#structures", "The catalog")
	b.awaitText("#range", "1–1 of 1")
	b.await(`$("#offline").hidden && $$("b").length === 0`)
	b.screenshot("bad-parameter")

	t.Log("the filter keeps the rows with one voter")
	b.click("#problems")
	b.await(`$("#ignored").hidden && location.search === "?q=cat&problems=1"`)
	b.open(url + "/?problems=1")
	b.await(`$$("#structures .badge.warn").filter((e) => e.textContent === "one voter").length === 2`)
	if len(b.faults) > 0 {
		t.Errorf("faults: %v", b.faults)
	}
}

func TestReplacedDiskInBrowser(t *testing.T) {
	b := startBrowser(t)
	var last *copycat.Config
	cluster := startNamed(t, 3, func(c *copycat.Config) { c.ReplaceAfter, last = 2*time.Second, c })
	b.open(servePage(t, cluster.Nodes[0]))
	b.awaitVerdict("Healthy")
	b.await(`$$("#structures .member").filter((e) => !e.textContent.includes("learner")).length === 6`)

	former := cluster.Nodes[2].Status().NodeID
	cluster.Nodes[2].Shutdown()
	b.awaitText("#cause", "first add a new node")
	must(t, os.RemoveAll(last.CopyCatDataDir))
	cluster.Start(2) // on other ports, so it is no successor
	b.awaitText("#cause", "only one step is left: copycat remove-node -node "+former+" DIR")
	b.await(`!$("#conditions").textContent.includes("add a")`)
	b.screenshot("replaced-disk")

	must(t, copycat.RemoveNode(t.Context(), cluster.Nodes[0], former))
	b.awaitVerdict("Healthy")
	b.awaitText("#events", "Replica replaced: former ")
}

// partition cuts one node off from the others.
type partition struct {
	mu       sync.Mutex
	isolated string // that node's address, or "" while the network is whole
	conns    []net.Conn
}

func (p *partition) dialer(isIsolated bool) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.isolated != "" && isIsolated != (address == p.isolated) {
			return nil, errors.Join(errors.New("the network is partitioned"), conn.Close())
		}
		p.conns = append(p.conns, conn)
		return conn, nil
	}
}

// isolate also closes all connections. The nodes dial the permitted ones again.
func (p *partition) isolate(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.conns {
		_ = conn.Close() // its node may have closed it
	}
	p.isolated, p.conns = address, nil
}

func TestBothSidesOfAPartitionInBrowser(t *testing.T) {
	majority, minority := startBrowser(t), startBrowser(t)
	var network partition
	cluster := startNamed(t, 3, func(c *copycat.Config) {
		c.Dial, c.ClusterKey = network.dialer(c.DataCenter == "dc3"), []byte("sixteen byte key")
	})
	majority.open(servePage(t, cluster.Nodes[0]))
	minority.open(servePage(t, cluster.Nodes[2]))
	majority.await(`$$("#structures .member").filter((e) => !e.textContent.includes("learner")).length === 6`)
	minority.awaitVerdict("Healthy")

	network.isolate(cluster.Nodes[2].Status().CopyCatAddress)
	majority.awaitText("#verdict", "1 node unreachable · 2 structures degraded")
	majority.awaitText("#cause", "Node node-dc3 is stopped or cut off.")
	minority.awaitText("#verdict", "2 nodes unreachable · 2 structures unavailable")
	minority.awaitVerdict("Critical")
	minority.awaitText("#cause", "2 nodes are stopped or cut off: node-dc1, node-dc2.")
	minority.awaitText("#structures", "no quorum")
	minority.await(`!$("#cause > p").textContent.includes("remove-node")`)

	network.isolate("")
	for _, b := range []*browser{majority, minority} {
		b.awaitVerdict("Healthy")
		if len(b.faults) > 0 {
			t.Errorf("faults: %v", b.faults)
		}
	}
}
