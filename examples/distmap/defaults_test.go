package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

// The bounds of the steps of TestReadmeCluster.
const (
	foundingLimit = 30 * time.Second
	startLimit    = 5 * time.Second  // until a node of a running cluster prints "ready"
	writeLimit    = 10 * time.Second // until every running node has acknowledged further writes
	// repairLimit lasts until the map and the catalog have three running voters again. If several nodes have changed
	// their disks, a vote moves only after the default ReplaceAfter of a minute.
	repairLimit = time.Minute + 30*time.Second
)

// settling is how long gossip repeats its news. Afterwards a new node must ask for all that it needs. No status shows
// that moment, so the tests sleep.
const settling = 20 * time.Second

// readmeCommands returns the README's command for each node. Only the ports differ from its text: they are free ones.
func readmeCommands(t *testing.T) map[string]string {
	t.Helper()
	readme := rig.Must(os.ReadFile("../../README.md"))(t)
	free := make(map[string]string)
	replace := func(port string) string {
		for candidate := 10000 + os.Getpid()%1000; free[port] == ""; candidate++ { // below the ports that others take by chance
			l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", fmt.Sprint("127.0.0.1:", candidate))
			if err == nil && l.Close() == nil && !slices.Contains(slices.Collect(maps.Values(free)), strconv.Itoa(candidate)) {
				free[port] = strconv.Itoa(candidate)
			}
		}
		return free[port]
	}
	commands := make(map[string]string)
	for _, found := range regexp.MustCompile(`(?m)^    (\./distmap -node (\w) .*) & \w=\$!$`).FindAllStringSubmatch(string(readme), -1) {
		commands[found[2]] = regexp.MustCompile(`\b\d{4}\b`).ReplaceAllStringFunc(found[1], replace)
	}
	return commands
}

// keepCoresBusy starts three processes for each core, which compute until the test ends.
func keepCoresBusy(t *testing.T) {
	t.Helper()
	for range 3 * runtime.NumCPU() {
		cmd := exec.CommandContext(t.Context(), rig.Must(os.Executable())(t))
		cmd.Env = append(os.Environ(), childVariable+"="+busyChild)
		busy := &process{name: "busy"}
		busy.launch(t, cmd)
		t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	}
}

func (p *process) status() (s status, _ error) {
	data, err := call(http.MethodGet, p.url+"/status", "")
	if err != nil {
		return s, err
	}
	return s, json.Unmarshal(data, &s)
}

// awaitThreeVoters waits until the processes are one cluster, in which the map and the catalog each have three of them as voters.
func awaitThreeVoters(t *testing.T, limit time.Duration, running []*process) {
	t.Helper()
	eventuallyWithin(t, limit, "three running voters", func() (bool, string) {
		var nodes []string
		var led []structureStatus
		clusters := make(map[string]bool)
		for _, p := range running {
			s, err := p.status()
			if err != nil {
				return false, err.Error()
			}
			nodes, clusters[s.ClusterID] = append(nodes, s.NodeID), true
			led = append(led, slices.DeleteFunc(s.Structures, func(d structureStatus) bool { return d.Leader != s.NodeID })...)
		}
		if len(clusters) > 1 {
			t.Fatalf("there are several clusters: %v", clusters)
		}
		isDegraded := func(d structureStatus) bool {
			hasLostVoter := slices.ContainsFunc(d.Voters, func(voter string) bool { return !slices.Contains(nodes, voter) })
			return d.Joint || len(d.Voters) != 3 || hasLostVoter
		}
		return len(led) == 2 && !slices.ContainsFunc(led, isDegraded), fmt.Sprintf("the nodes %v lead %+v", nodes, led)
	})
}

// TestReadmeCluster runs the README's commands with the default settings, for a user who has never run a node.
func TestReadmeCluster(t *testing.T) {
	long.Only(t)
	commands, dir := readmeCommands(t), t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", dir, ".").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	launch := func(p *process) func(time.Duration) {
		if commands[p.name] == "" {
			t.Fatalf("the README has no command for node %s", p.name)
		}
		cmd := exec.Command("sh", "-c", "exec "+commands[p.name]) //nolint:gosec,noctx // the README's command, which the cleanup kills
		cmd.Dir, cmd.Env = dir, append(os.Environ(), testenv.ConfigDirVariable()+"="+dir)
		t.Cleanup(func() { p.kill(t) })
		return p.launch(t, cmd)
	}
	a, b, c, d := &process{name: "a"}, &process{name: "b"}, &process{name: "c"}, &process{name: "d"}
	for _, await := range []func(time.Duration){launch(a), launch(b), launch(c)} {
		await(foundingLimit)
	}
	running := []*process{a, b, c}
	awaitThreeVoters(t, repairLimit, running)
	time.Sleep(settling)
	keepCoresBusy(t)

	w := &writers{stop: make(chan struct{}), acked: make(map[string]string), count: make(map[string]int)}
	step := func(name string, act func()) {
		t.Log(name)
		for _, p := range running {
			w.through(t, p.name, p.url, strings.ReplaceAll(name, " ", "-"))
		}
		defer w.halt()
		act()
		began := time.Now()
		for _, p := range running {
			w.more(t, 10, p.name)
		}
		if took := time.Since(began); took > writeLimit {
			t.Errorf("%s: further writes took %s", name, took)
		}
	}
	start := func(p *process) {
		launch(p)(startLimit)
		running = append(running, p)
		w.through(t, p.name, p.url, fmt.Sprint("process-", p.cmd.Process.Pid))
	}
	kill := func(p *process) {
		p.kill(t)
		running = slices.DeleteFunc(running, func(other *process) bool { return other == p })
	}
	step("add d", func() { start(d) })
	step("kill a", func() { kill(a) })
	step("restart a", func() { start(a) })
	for _, p := range []*process{a, d, b} {
		awaitThreeVoters(t, repairLimit, running)
		step("wipe "+p.name, func() {
			kill(p)
			if err := os.RemoveAll(filepath.Join(dir, "distmap-"+p.name)); err != nil {
				t.Fatal(err)
			}
			start(p)
		})
		same(t, running, w.acked)
	}
	awaitThreeVoters(t, repairLimit, running)
	for _, p := range running {
		p.terminate(t)
	}
}

// TestDefaultSettings has the defaults that the README's commands change or do not reach: the ports, one data center,
// the snapshot thresholds, and the wait before a lost voter is replaced.
func TestDefaultSettings(t *testing.T) {
	long.Only(t)
	if runtime.GOOS != "linux" {
		t.Skip("the default ports need a loopback address for each node")
	}
	t.Parallel()
	hosts := []string{nodetest.OwnHost(), nodetest.OwnHost(), nodetest.OwnHost(), nodetest.OwnHost()}
	var running []*process
	launch := func(host string) func(time.Duration) {
		p := &process{name: host}
		cmd := exec.Command(rig.Must(os.Executable())(t), "-node", host, "-dir", t.TempDir(), "-host", host, //nolint:gosec,noctx // ourselves, and the cleanup kills it
			"-port", "11983", "-gossip-port", "12983", "-peers", strings.Join(hosts[:3], ","), "-bootstrap-expect", "3") // distmap's own default is a free port
		cmd.Env = append(os.Environ(), childVariable+"=1")
		t.Cleanup(func() { p.kill(t) })
		running = append(running, p)
		return p.launch(t, cmd)
	}
	for _, await := range []func(time.Duration){launch(hosts[0]), launch(hosts[1]), launch(hosts[2])} {
		await(2 * time.Minute)
	}
	awaitThreeVoters(t, 2*time.Minute, running)

	acked := map[string]string{"first": "only the snapshot has this"}
	put := func(key string) (bool, string) {
		_, err := call(http.MethodPut, running[1].url+"/keys/"+key, acked[key])
		return err == nil, fmt.Sprint(err)
	}
	eventually(t, "the first write", func() (bool, string) { return put("first") })
	before := rig.Must(running[1].status())(t)
	snapshotOf := func(s status) uint64 {
		return s.Structures[slices.IndexFunc(s.Structures, func(d structureStatus) bool { return d.ID == mapID })].Snapshot
	}
	for n := range 80 { // above the default SnapshotBytes
		acked["large"] = strings.Repeat(strconv.Itoa(n%10), 1<<20)
		eventually(t, "a large write", func() (bool, string) { return put("large") })
	}
	eventually(t, "a snapshot", func() (bool, string) {
		s := rig.Must(running[1].status())(t)
		return snapshotOf(s) > snapshotOf(before), fmt.Sprintf("%+v", s)
	})

	running[0].kill(t)
	launch(hosts[3])(2 * time.Minute)
	awaitThreeVoters(t, 4*time.Minute, running[1:])
	same(t, running[1:], acked)
}
