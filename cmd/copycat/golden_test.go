package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/statustext"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/testing/golden"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// withFlags returns a value with every field set, the zero value, and golden.Flags of the first.
func withFlags[T any]() []T {
	flags := golden.Flags(golden.Filled[T]())
	all := []T{golden.Filled[T](), *new(T)}
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		all = append(all, flags[name])
	}
	return all
}

func goldenStatus() nodestatus.Status {
	s := golden.Filled[nodestatus.Status]()
	s.Version, s.Nodes, s.Conditions = nodestatus.Version, withFlags[nodestatus.Node](), withFlags[condition.Condition]()
	s.Nodes = append(s.Nodes, nodestatus.Node{Alive: true, Silent: true}, nodestatus.Node{Alive: true, Drained: true}, nodestatus.Node{Alive: true, NonVoting: true})
	s.Structures[0].Members = withFlags[nodestatus.Member]()
	there := nodestatus.Member{Voter: true, Alive: true, NodeID: s.NodeID, DataCenter: "oslo", Lag: new(uint64)}
	s.Structures = append(s.Structures,
		nodestatus.Structure{ID: catalog.ID.String(), Catalog: true, Role: "leader", Leader: s.NodeID, Key: 1, Members: []nodestatus.Member{there, {ReplacedIn: 1}}},
		nodestatus.Structure{ID: "stopped", Role: string(api.RoleStopped), LastError: "two\nlines"},
		nodestatus.Structure{ID: "leaderless", Role: "candidate", Members: []nodestatus.Member{there, {Voter: true}, {Voter: true}}},
	)
	return s
}

func goldenCluster() clusterstatus.Cluster {
	c := golden.Filled[clusterstatus.Cluster]()
	c.Version, c.Offset = clusterstatus.Version, 0
	c.Nodes, c.Conditions, c.Events = withFlags[clusterstatus.Node](), withFlags[clusterstatus.Condition](), withFlags[clusterstatus.Event]()
	c.Nodes = append(c.Nodes, clusterstatus.Node{ID: "Leader", Name: "a\x1b"})
	c.Structures[0].Members, c.DataCenters = withFlags[clusterstatus.Member](), withFlags[clusterstatus.DataCenter]()
	c.Structures = append(c.Structures, clusterstatus.Structure{ID: "shard", Name: "a b", Parent: "ID"}, clusterstatus.Structure{ID: catalog.ID.String(), Catalog: true})
	return c
}

// The node's share of a timeout depends on the time that has passed.
var remainingTime = regexp.MustCompile(`within=\d+ms`)

// TestCommandGolden pins what the command sends to a node, and what it prints of the answers.
func TestCommandGolden(t *testing.T) {
	t.Parallel()
	structure, node := copycat.NamedID("orders").String(), id.Node{15: 1}.String()
	lacks := golden.Filled[nodestatus.Health]()
	answers := map[string]any{
		"/status": goldenStatus(), "/cluster": goldenCluster(), "/status.json": goldenCluster(), "/health": lacks,
		"/holdings":          nodestatus.Holdings{Record: nodestatus.Record{Birth: 7, Recovery: 2, Follows: 3}, Nodes: []nodestatus.Holding{{NodeID: "a"}, {NodeID: "b", Error: "silent"}}},
		"/resolve/structure": nodestatus.Named{ID: structure, Name: "a&b c", Kind: "kv"}, "/resolve/node": nodestatus.Named{ID: node},
		"/resolve/removal": nodestatus.RemovalTarget{Node: id.Node{15: 1}},
		"/forget":          struct{}{}, "/leave": struct{}{}, "/removal": nodestatus.Removal{}, "/move-leader": struct{}{},
		"/alter": struct{}{}, "/nearest": []string{"a"},
	}
	var mu sync.Mutex
	var requests []string
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		mu.Lock()
		requests = append(requests, fmt.Sprintf("> %s %s %q\n", r.Method, remainingTime.ReplaceAllString(r.RequestURI, "within=TIME"), body))
		mu.Unlock()
		if answer, known := answers[r.URL.Path]; err != nil || !known || json.NewEncoder(w).Encode(answer) != nil {
			http.NotFound(w, r)
		}
	})
	page, socket, dir := httptest.NewServer(handler), httptest.NewUnstartedServer(handler), testenv.SocketDir(t)
	defer page.Close()
	noError(t, socket.Listener.Close())
	socket.Listener = result(net.Listen("unix", filepath.Join(dir, "status.sock")))(t)
	socket.Start()
	defer socket.Close()

	var all strings.Builder
	for _, typed := range []string{
		"status DIR", "status -verbose DIR", "status -json -check DIR", "status URL", "status -verbose URL", "status -json URL", "ls DIR", "ls -ids DIR", "ls -json DIR", "wait DIR",
		"forget -structure a&b+c DIR", "forget -structure a&b+c -yes DIR", "leave DIR", "leave -yes -timeout 90.0005s DIR",
		"remove-node -node a&b DIR", "remove-node -node a&b -yes DIR", "move-leader DIR orders a", "primary DIR", "nodes DIR",
		"alter -voters 3 DIR orders", "alter -voters 3 -allow-unknown -voters-in a,b DIR orders", "alter -voters-near DIR orders",
	} {
		var out strings.Builder
		code := run(t.Context(), strings.Fields(strings.NewReplacer("DIR", dir, "URL", page.URL).Replace(typed)), strings.NewReader(""), &out, &out)
		mu.Lock()
		fmt.Fprintf(&all, "$ copycat %s\n%s%sexit %d\n\n", typed, strings.Join(requests, ""), strings.ReplaceAll(out.String(), dir, "DIR"), code)
		requests = nil
		mu.Unlock()
	}
	fmt.Fprintf(&all, "# wait, while unhealthy\n%s\n", statustext.Missing(lacks, nil))
	golden.Compare(t, "commands.txt", all.String())
}

// TestOfflineGolden pins the output about data directories.
func TestOfflineGolden(t *testing.T) {
	t.Parallel()
	r := golden.Filled[operator.Report]()
	r.Segments, r.Groups[0].Members = withFlags[operator.Segment](), withFlags[operator.Member]()
	r.Groups = append(r.Groups, operator.Group{Phase: raftgroup.PhaseSuperseded})
	c := golden.Filled[operator.Case]()
	c.Survivors = append(c.Survivors, operator.Survivor{Group: r.Groups[0]}, operator.Survivor{Group: r.Groups[1]})
	var out display.Printer
	printReport(&out, r)
	printReport(&out, operator.Report{})
	printLeftover(&out, golden.Filled[operator.Leftover]())
	printLeftover(&out, operator.Leftover{})
	printCase(&out, c)
	r.Identity = nil // package datadir pins it
	var asJSON strings.Builder
	noError(t, display.WriteJSON(&asJSON, r))
	golden.Compare(t, "offline.txt", out.String()+asJSON.String())
}

// TestRoutesGolden pins how a node answers the requests of released commands.
func TestRoutesGolden(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cc := start(t, &copycat.Config{CopyCatDataDir: dir, Profile: copycat.Local, NodeName: "a&b"})
	noError(t, cc.WaitHealthy(t.Context()))
	socket := socketOf(dir)
	client := http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }}}
	self, absent := cc.Status().NodeID, copycat.NamedID("absent").String()
	var out strings.Builder
	for _, request := range []string{
		"GET /status", "POST /status", "GET /cluster", "GET /nothing", "GET /locate",
		"GET /health?within=20s", "GET /health?within=1h", "GET /health", "GET /health?within=soon",
		"GET /holdings?structure=" + absent, "GET /holdings?structure=x", "GET /survey?structure=" + absent, "GET /survey",
		"GET /resolve/structure?text=catalog", "GET /resolve/structure?text=no+such", "GET /resolve/node?text=a%26b", "GET /resolve/node?text=x",
		"POST /forget?structure=" + absent + "&birth=7", "POST /forget?structure=x&birth=7", "POST /forget?structure=" + absent, "GET /forget",
		"GET /removal?node=" + self, "POST /removal?node=" + self, "POST /removal?node=x",
		"POST /backup/done?began=2030-01-02T03%3A04%3A05%2B01%3A00", "POST /backup/done?began=x",
		"POST /leave", "POST /leave?within=soon", "POST /leave?within=1m0s",
		"POST /primary?within=20000ms {}", "POST /primary {}", "POST /primary?within=20000ms {", "POST /backup {", "POST /restore {", "POST /export {",
		"POST /nearest?within=20000ms {}", "POST /alter/voter-list?within=20000ms {",
	} {
		words := append(strings.Fields(request), "")
		resp := result(client.Do(result(http.NewRequestWithContext(t.Context(), words[0], "http://node"+words[1], strings.NewReader(words[2])))(t)))(t)
		body := result(io.ReadAll(resp.Body))(t)
		noError(t, resp.Body.Close())
		if request == "GET /status" || request == "GET /cluster" { // TestCommandGolden has their fields
			body = append(body[:len(`{"version":1,`)], '\n')
		}
		if before, _, left := strings.Cut(string(body), ", the catalog ("); left { // the rest depends on the timing
			body = []byte(before + "\n")
		}
		fmt.Fprintf(&out, "%s\n  %d %s\n  %s", request, resp.StatusCode, resp.Header.Get("Content-Type"), body)
	}
	golden.Compare(t, "routes.txt", strings.ReplaceAll(out.String(), self, "SELF"))
}
