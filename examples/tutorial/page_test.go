package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

var (
	copiedFile    = regexp.MustCompile(`Copy \[(\S+)\]\(\.\./\.\./examples/tutorial/`)
	inlineCommand = regexp.MustCompile("`(go [^`]+)`")
	printedLine   = regexp.MustCompile(`(?m)^    (.*\n)`)
	moduleEdit    = regexp.MustCompile(`go mod edit (?:.*\\\n)*.*`)
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }

// reader follows the tutorial's page in a module of its own.
type reader struct {
	t     *testing.T
	dir   string
	steps []string // the introduction is step 0
}

func (r reader) read(path string) string {
	text, err := os.ReadFile(path)
	must(r.t, err)
	return string(text)
}

func (r reader) write(name, text string) {
	must(r.t, os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600))
}

func (r reader) shell(command string) string {
	r.t.Helper()
	var said strings.Builder
	cmd := exec.CommandContext(r.t.Context(), "sh", "-c", command)
	cmd.Dir, cmd.Stderr = r.dir, &said
	cmd.Env = append(os.Environ(), "GOFLAGS=-trimpath") // CI's flags forbid changes to go.mod
	out, err := cmd.Output()
	if err != nil {
		r.t.Fatalf("%s: %v\n%s%s", command, err, out, &said)
	}
	return string(out)
}

// follow copies the files that a step names, runs its commands, and returns their output.
func (r reader) follow(step int) (out string) {
	r.t.Helper()
	for _, name := range firstGroups(copiedFile, r.steps[step]) {
		r.write(name, r.read(name))
	}
	for _, command := range firstGroups(inlineCommand, r.steps[step]) {
		out += r.shell(command)
	}
	return out
}

func firstGroups(pattern *regexp.Regexp, text string) (groups []string) {
	for _, match := range pattern.FindAllStringSubmatch(text, -1) {
		groups = append(groups, match[1])
	}
	return groups
}

func TestPageWorksInAnEmptyModule(t *testing.T) {
	long.Only(t)
	t.Parallel()
	clone, err := filepath.Abs("../..")
	must(t, err)
	r := reader{t: t, dir: t.TempDir()}
	r.steps = strings.Split(r.read("../../docs/guide/tutorial.md"), "\n## ")
	if len(r.steps) != 9 {
		t.Fatalf("the page has %d steps, and this test follows 8", len(r.steps)-1)
	}
	r.follow(0)
	r.shell(strings.Replace(moduleEdit.FindString(r.read("../../docs/guide/getting-started.md")), "../copycat", strconv.Quote(clone), 1))

	r.follow(1)
	if got, want := r.follow(6), strings.Join(firstGroups(printedLine, r.steps[6]), ""); got != want {
		t.Errorf("step 6 prints %q, want %q", got, want)
	}
	expectTests := func(step int) {
		if out := r.follow(step); !strings.Contains(out, "PASS") {
			t.Errorf("step %d runs no test: %q", step, out)
		}
	}
	expectTests(7)
	expectTests(8)
	startTogether(t, filepath.Join(r.dir, "store"))
}

// startTogether founds a cluster with three processes of the service. Each must then accept a write.
func startTogether(t *testing.T, program string) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	const nodes = 3
	host, archived := nodetest.OwnHost(), t.TempDir()
	addresses := freeAddresses(t, host, 2*nodes)
	peers, servers := addresses[:nodes], addresses[nodes:]
	for i := range nodes {
		cmd := exec.CommandContext(ctx, program, "-dir", t.TempDir(), "-host", host, "-port", "0", "-http", servers[i], "-archive", archived,
			"-gossip-port", strconv.Itoa(nodetest.PortIn(t, peers[i])), "-peers", strings.Join(peers, ","), "-bootstrap-expect", strconv.Itoa(nodes),
			fmt.Sprint("-create=", i == 0))
		cmd.Stderr = t.Output()
		must(t, cmd.Start())
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			t.Logf("node %d has ended: %v", i, cmd.Wait())
			cancel()
		}()
		t.Cleanup(func() { <-ended })
	}
	for i, server := range servers {
		for poll := time.Tick(100 * time.Millisecond); ; <-poll {
			err := putKey(ctx, server)
			if err == nil {
				break
			}
			if ctx.Err() != nil {
				t.Fatalf("node %d: %v", i, err)
			}
		}
	}
}

func freeAddresses(t *testing.T, host string, count int) (addresses []string) {
	for range count {
		l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		must(t, err)
		defer func() { must(t, l.Close()) }()
		addresses = append(addresses, l.Addr().String())
	}
	return addresses
}

func putKey(ctx context.Context, server string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://"+server+"/keys/cat", strings.NewReader("asleep"))
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", resp.Status, body)
	}
	return err
}
