//go:build system

package scenario

import (
	"context"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/agent"
	"github.com/copycat-replication/copycat/bench/internal/hosts"
	"github.com/copycat-replication/copycat/bench/internal/wan"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// nodeDir returns a directory for -dir, with a name that a shell would act on.
func nodeDir(t *testing.T) string {
	dir := filepath.Join(openTempDir(t), `-it's "$(exit 1)" * \ ;`)
	check(t, os.Mkdir(dir, 0o755))
	check(t, os.Chown(dir, testUID, testUID))
	return dir
}

// TestHostsAgreeWithEmulation measures one network through ssh and directly. Its round trips are long beside a loaded
// machine's delays. Those only add to a latency, so after a disagreement the best of several attempts counts.
func TestHostsAgreeWithEmulation(t *testing.T) {
	long.Only(t)
	const ms, attempts = time.Millisecond, 3
	c := wanCase{rtt: [3]time.Duration{300 * ms, 340 * ms, 380 * ms}, perCenter: 1, link: wan.Link{Rate: 8e6}}
	network, dir := newSSHNetwork(t, c), nodeDir(t)
	agree := func(got, want float64) bool { return math.Abs(got-want) <= want/10 }
	var survey *hosts.Survey
	var out string
	measure := func(t *testing.T, best *[]float64, args ...string) {
		results, printed := measureSome(t, func(quick []wanCase) []wanCase { return quick[:1] }, args...)
		var latencies []float64
		for _, row := range results[0].Sites {
			latencies = append(latencies, row.Milliseconds...)
		}
		for i, earlier := range *best {
			latencies[i] = min(latencies[i], earlier)
		}
		if *best = latencies; results[0].Hosts != nil {
			survey, out = results[0].Hosts, printed
		}
	}
	var onHosts, emulated []float64
	for attempt := 0; attempt == 0 || !slices.EqualFunc(onHosts, emulated, agree); attempt++ {
		if attempt == attempts {
			t.Fatalf("%.0f ms on the hosts, and %.0f ms emulated", onHosts, emulated)
		}
		var measuring sync.WaitGroup
		measuring.Go(func() {
			t.Run("emulated", func(t *testing.T) { measure(t, &emulated, "-quick", "-rtt", "300ms,340ms,380ms", "-dir", t.TempDir()) })
		})
		t.Run("hosts", func(t *testing.T) { measure(t, &onHosts, network.flags("-quick", "-dir", dir)...) })
		if measuring.Wait(); t.Failed() {
			return
		}
	}
	for i, link := range survey.Links {
		line := float64(c.link.Rate) / 8
		if plausibleRate := link.Rate > line/4 && link.Rate < 2*line; !plausibleRate || !agree(link.RoundTrip.Seconds(), c.rtt[i].Seconds()) {
			t.Errorf("%+v on a line of %v and %.0f bytes a second", link, c.rtt[i], line)
		}
	}
	for _, want := range []string{"tcp_slow_start_after_idle", "in são paulo; `true`", "a fresh cluster key and TLS"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q", want)
		}
	}
	if left := leftovers(t, dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// TestHostsRestartAndKill ends nodes through their agents, with two hosts in one data center.
func TestHostsRestartAndKill(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const ms = time.Millisecond
	network, dir := newSSHNetwork(t, wanCase{rtt: [3]time.Duration{10 * ms, 10 * ms, 10 * ms}, perCenter: 1, link: wan.Link{Rate: 8e6}}), nodeDir(t)
	faults := func(all []wanCase) []wanCase {
		restart := all[slices.IndexFunc(all, func(c wanCase) bool { return c.cost == restarts })]
		restart.seconds = leastRestart
		return []wanCase{restart, quickCases(all[0])[2]}
	}
	results, _ := measureSome(t, faults, network.flags("-dir", dir, "-host", "berlin=alias")...)
	for _, r := range results {
		if r.Plan.Nodes != 4 || r.Silence < r.Limits.Silence || *r.LeaderChanges == 0 || !r.Protected {
			t.Errorf("%+v", r)
		}
	}
	if left := leftovers(t, dir); len(results) != 2 || len(left) > 0 {
		t.Errorf("%d results, and left behind: %v", len(results), left)
	}
}

// TestHostsRegions writes from the region that -regions names first, which is the last of -host.
func TestHostsRegions(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const ms = time.Millisecond
	network, dir := newSSHNetwork(t, wanCase{rtt: [3]time.Duration{10 * ms, 40 * ms, 60 * ms}, perCenter: 1}), nodeDir(t)
	results, out := measureWAN(t, network.flags("-quick", "-dir", dir, "-regions", "Tokyo,berlin,são paulo; `true`")...)
	for _, r := range results {
		get, limit := r.Sites[2].Milliseconds[0], r.Limits.Sites[2].Milliseconds[0]
		if r.Centers[0] != "tokyo" || limit < 40 || get < 40 || !r.Protected || r.Hosts.Links[0].Rate != 0 {
			t.Errorf("%+v", r)
		}
	}
	if left := leftovers(t, dir); len(results) != 2 || len(left) > 0 || !strings.Contains(out, "in tokyo, on your hosts") {
		t.Errorf("%d results, and left behind: %v", len(results), left)
	}
}

// trigger is a command's progress. It calls a function once a text has appeared.
type trigger struct {
	strings.Builder
	text string
	do   func()
}

func (w *trigger) Write(p []byte) (int, error) {
	n, err := w.Builder.Write(p)
	if w.do != nil && strings.Contains(w.String(), w.text) {
		w.do()
		w.do = nil
	}
	return n, err
}

// TestHostsFail: each failure names the host and the cause, and leaves nothing behind.
func TestHostsFail(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const running = "proposing at"
	const berlin, tokyo, office = 0, 2, 3
	type action func(n *sshNetwork, dir string, interrupt func())
	cut := func(a, b int) action {
		return func(n *sshNetwork, _ string, _ func()) { n.Partition([]int{a}, []int{b}) }
	}
	cutCopy := func(n *sshNetwork, dir string, _ func()) {
		n.Set(office, tokyo, wan.Link{Rate: 1e6})
		go func() {
			for ; t.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
				if copies, _ := os.ReadDir(dir); len(copies) == 3 {
					cut(office, tokyo)(n, dir, nil)
					return
				}
			}
		}()
	}
	var cases sync.WaitGroup // they mostly wait, so more run at once than t.Parallel allows
	defer cases.Wait()
	for name, c := range map[string]struct {
		flags []string
		at    string // the progress at which to act
		act   action
		want  string
	}{
		"refused login":  {flags: []string{"-host", "lima=nobody@alias"}, want: `host lima-1 \(nobody@alias\): log in: .*Permission denied`},
		"no directory":   {flags: []string{"-dir", "/run/none"}, want: `host .*/run/none`},
		"full at first":  {flags: []string{"-dir", "/run/small"}, want: `host .*No space left on device`},
		"nearly full":    {flags: []string{"-dir", "/run/tight"}, want: `host .*the disk is full: \d+ MiB are free in /run/tight`},
		"reserved ports": {flags: []string{"-ports", "80,81"}, want: `host .*:80: bind: permission denied`},
		"closed port": {
			flags: []string{"-ports", "11983,12983"}, at: "checking the ports", act: cut(berlin, tokyo),
			want: `host .*cannot reach (tokyo|berlin)-1 at .*, TCP port 11983`,
		},
		"interrupted":        {at: running, act: func(_ *sshNetwork, _ string, interrupt func()) { interrupt() }, want: "^interrupted"},
		"lost amid the load": {at: running, act: cut(office, tokyo), want: `host tokyo-1 .*the connection is lost`},
		"lost amid the copy": {at: "copying it", act: cutCopy, want: `host tokyo-1 .*the connection is lost`},
	} {
		cases.Go(func() {
			t.Run(name, func(t *testing.T) {
				network, dir := newSSHNetwork(t, wanCase{perCenter: 1, link: wan.Link{Rate: 8e6}}), nodeDir(t)
				ctx, interrupt := context.WithCancel(t.Context())
				defer interrupt()
				progress := &trigger{text: c.at}
				if c.act != nil {
					progress.do = func() { c.act(network, dir, interrupt) }
				}
				args := append(network.flags("-dir", dir, "-outstanding", "1", "-ops", "1", "-seconds", "600"), c.flags...)
				code := RunWAN(ctx, args, io.Discard, progress)
				lines := strings.Split(strings.TrimSpace(progress.String()), "\n")
				if last := lines[len(lines)-1]; code != 1 || !regexp.MustCompile(c.want).MatchString(last) {
					t.Errorf("exit code %d, and the last line does not match %s:\n%s", code, c.want, progress)
				}
				for end := time.Now().Add(4 * agent.Patience); len(leftovers(t, dir)) > 0; time.Sleep(200 * time.Millisecond) {
					if time.Now().After(end) {
						t.Fatalf("left behind: %v", leftovers(t, dir))
					}
				}
			})
		})
	}
}
