//go:build unix

package admin

import (
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/structures/kv"
)

func TestPageInBrowser(t *testing.T) {
	const site, name = `"><img src=x>`, "<b>orders</b> & more"
	b := startBrowser(t)
	cluster := copycattest.StartCluster(t, 3, func(c *copycat.Config) {
		if c.NodeName = "node-" + c.DataCenter; c.DataCenter == "dc3" {
			c.DataCenter, c.NodeName = site, "</script><b>\u202e"
		}
	})
	createMany(t, cluster.Nodes[0], 20)
	createPinned(t, cluster.Nodes[0], name, site)
	must(t, copycat.RecordName(cluster.Nodes[0], name))
	var hung atomic.Bool
	h := http.StripPrefix("/ops/copycat", Handler(cluster.Nodes[0]))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hung.Load() {
			<-r.Context().Done()
		}
		h.ServeHTTP(w, r)
	}))
	defer server.Close()

	t.Log("a healthy cluster, with markup in its names")
	b.resize(1280, 900)
	b.open(server.URL + "/ops/copycat")
	b.awaitText("#verdict", "Healthy")
	b.await(`$$(".site").length === 3 && $$(".rtt").length === 3`)
	b.awaitText("#nodes", `</script><b>\u202e`)
	b.awaitText(".site-name", site)

	t.Log("paging, the loss of a data center, and search")
	b.awaitText("#range", "1–15 of 22")
	b.click("#next")
	b.awaitText("#range", "16–22 of 22")
	b.await(`$$("#losses button").length === 1`)
	b.click("#losses button")
	b.awaitText("#range", "1–1 of 1")
	b.awaitText("#structures [title='"+copycat.NamedID(name).String()+"']", name)
	b.click("#filters button")
	b.awaitText("#range", "1–15 of 22")
	b.click("#search")
	b.call("Input.insertText", `{"text": `+quote(name[:9])+`}`)
	b.awaitText("#structures", name)

	t.Log("a list of data centers for the voters, which cannot be met")
	listed := copycat.NamedID(name)
	must(t, cluster.Nodes[0].AlterDataStructure(t.Context(), listed, copycat.WithVoterDataCenters("dc1", site)))
	b.awaitText("#structures", "voters prefer dc1, "+site)
	b.awaitText("#structures", "no voter in listed data center dc1")

	t.Log("a node goes down; search and focus stay")
	cluster.Nodes[2].Shutdown()
	b.awaitText("#verdict", "1 node unreachable")
	b.awaitText("#topology .node.bad", "unreachable")
	b.awaitText("#structures", "no quorum")
	b.awaitText("#losses", "stops catalog + 20 structures")
	b.awaitText("#events", "Node down")
	b.awaitText("#keys", "unknown")
	b.awaitText("#conditions", "voter_down")
	b.awaitText("#conditions", "Remedy: ")
	b.await(`$$("img, b").length === 0 && document.activeElement.value === ` + quote(name[:9]))
	b.resize(360, 700)
	b.awaitText("#cause", "is stopped or cut off")
	b.await(`document.documentElement.scrollWidth <= 360 && [...$$(".scroll")].every((e) => e.scrollWidth <= e.clientWidth)`)

	t.Log("it returns; a focused element inside a table stays")
	b.evaluate(`$("#nodes button").focus()`)
	cluster.Start(2)
	b.awaitText("#verdict", "Healthy")
	b.await(`document.activeElement === $("#nodes button")`)

	t.Log("the keys that the cluster needs")
	b.await(`$("#keys-card").hidden`)
	ring, err := copycat.NewKeyring(7, []byte(strings.Repeat("k", 32)))
	must(t, err)
	_, err = kv.Open[string](t.Context(), cluster.Nodes[0], "<b>secrets", kv.WithKeyring(ring))
	must(t, err)
	b.awaitText("#keys", "<b>secrets")
	b.click("#keys button")
	b.awaitText("#filters", "needs key 7")
	b.awaitText("#range", "1–1 of 1")
	b.awaitText("#structures", "key 7")

	t.Log("a shared link; the page's own node hangs, recovers and stops")
	b.open(server.URL + "/ops/copycat/?q=structure-3")
	b.awaitText("#structures", "structure-3")
	hung.Store(true)
	b.awaitText("#offline", "No status from this page's node")
	hung.Store(false)
	b.await(`$("#offline").hidden`)
	cluster.Nodes[0].Shutdown()
	b.awaitText("#offline", "503")
	b.awaitText(".stale", "structure-3")

	if len(b.faults) > 0 || len(b.requests) == 0 {
		t.Errorf("%d requests, faults: %v", len(b.requests), b.faults)
	}
	for _, url := range b.requests {
		if !strings.HasPrefix(url, server.URL+"/ops/copycat") && !strings.HasPrefix(url, "data:") {
			t.Errorf("the page requested %s", url)
		}
	}
}

var screenshots = flag.String("screenshots", "", "`directory` for pictures of the page; three-sites.png is docs/operations/status-page.png")

func (b *browser) screenshot(name string) {
	if *screenshots != "" {
		must(b.t, os.WriteFile(filepath.Join(*screenshots, name+".png"), b.call("Page.captureScreenshot", "{}").Data, 0o600))
	}
}

// openSites shows a healthy cluster with two nodes in each site and five maps, on a laptop's screen.
func openSites(t *testing.T, sites ...string) (*browser, *copycattest.Cluster) {
	b := startBrowser(t)
	started := 0
	cluster := copycattest.StartCluster(t, 2*len(sites), func(c *copycat.Config) {
		c.DataCenter = sites[started/2]
		c.NodeName = fmt.Sprintf("%s-%d", c.DataCenter, started%2+1)
		started++
	})
	if len(sites) == 2 {
		must(t, copycat.SetPrimaryDataCenter(t.Context(), cluster.Nodes[0], sites[0]))
	}
	for _, name := range []string{"carts", "orders", "prices", "stock", "users"} {
		_, err := kv.Open[string](t.Context(), cluster.Nodes[0], name)
		must(t, err)
	}
	server := httptest.NewServer(Handler(cluster.Nodes[2]))
	t.Cleanup(server.Close)
	b.call("Emulation.setTimezoneOverride", `{"timezoneId": "UTC"}`)
	b.resize(1366, 768)
	b.open(server.URL)
	b.awaitText("#verdict", "Healthy")
	b.awaitText("#structures", "users")
	return b, cluster
}

const allStructuresFit = `$$("#structures tr").length === 6 && $("#structures").getBoundingClientRect().bottom <= innerHeight`

func TestThreeSitesInBrowser(t *testing.T) {
	b, _ := openSites(t, "dublin", "frankfurt", "oslo")
	b.await(`$$(".rtt").length === 3 && $$(".role").length === 0 && $("#verdict").textContent.includes("Healthy")`)
	b.screenshot("three-sites")
	b.await(allStructuresFit)
	b.await(`$("#upgrade-card").hidden`)
	b.awaitText("#origin", "UTC")
	b.awaitText("#events time", "UTC")
}

func TestLostSiteInBrowser(t *testing.T) {
	b, cluster := openSites(t, "Oslo", "Rome")
	b.awaitText(".site.primary + .site-name", "Osloprimary")
	b.awaitText(".site.standby + .site-name", "Romestandby")
	b.screenshot("two-sites")

	cluster.Nodes[0].Shutdown()
	cluster.Nodes[1].Shutdown()
	b.awaitText("#cause", "2 nodes are stopped or cut off: Oslo-1, Oslo-2.")
	b.awaitText("#cause summary", "no_quorum")
	b.screenshot("lost-site")
	b.await(`$$("#conditions > .condition").length === 1 && ` + allStructuresFit)
	b.click("#cause summary")
	b.awaitText("#cause details", "the catalog")
	b.await(`!/[0-9A-Z]{26}/.test($("#conditions").textContent + $("#structures").textContent)`)
	b.resize(1366, 1500)
	b.screenshot("lost-site-effects")
	if len(b.faults) > 0 {
		t.Errorf("faults: %v", b.faults)
	}
}
