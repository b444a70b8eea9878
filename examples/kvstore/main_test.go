package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/examples/kvstore/internal/local"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

// TestMain makes every child of the test binary behave as the kvstore command.
func TestMain(m *testing.M) {
	const child = "KVSTORE_TEST_CHILD"
	if os.Getenv(child) != "" {
		main()
		return
	}
	if os.Setenv(child, "1") != nil || os.Unsetenv("KVSTORE_TOKEN") != nil || os.Setenv("GORACE", os.Getenv("GORACE")+" atexit_sleep_ms=0 halt_on_error=1") != nil {
		os.Exit(1)
	}
	os.Exit(testenv.Run(m))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// shell runs commands with a KVSTORE_HOME of their own, and a token.
type shell struct {
	*testing.T
	ctx  context.Context
	home string
}

func newShell(t *testing.T) shell {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	return shell{t, ctx, t.TempDir()}
}

func (s shell) command(line string, more ...string) *exec.Cmd {
	self, err := os.Executable()
	must(s.T, err)
	cmd := exec.CommandContext(s.ctx, self, append(strings.Fields(line), more...)...)
	cmd.Dir, cmd.Env = s.home, append(os.Environ(), "KVSTORE_HOME="+s.home, "KVSTORE_TOKEN=secret")
	return cmd
}

func (s shell) expect(code int, want, line string, more ...string) {
	s.Helper()
	cmd := s.command(line, more...)
	if output, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code || !strings.Contains(string(output), want) {
		s.Fatalf("kvstore %s %q: %v\n%swant exit %d and %q", line, more, err, output, code, want)
	}
}

// start returns a function that waits for a line of output.
func (s shell) start(line string) (*exec.Cmd, func(want string) string) {
	cmd := s.command(line)
	output, err := cmd.StdoutPipe()
	must(s.T, err)
	cmd.Stderr = cmd.Stdout
	must(s.T, cmd.Start())
	s.Cleanup(func() { _ = cmd.Wait() })
	lines := bufio.NewScanner(output)
	return cmd, func(want string) string {
		s.Helper()
		for lines.Scan() {
			if s.Log(lines.Text()); strings.Contains(lines.Text(), want) {
				return lines.Text()
			}
		}
		s.Fatalf("kvstore %s ended without %q", line, want)
		return ""
	}
}

func TestCommands(t *testing.T) {
	s := newShell(t)
	setup, await := s.start("setup pets 1 1")
	await("is ready")
	_, watched := s.start("watch pets k")
	watched("watching")
	for value, want := range map[string]string{
		"two <words>": `"two <words>"`, "-5": "-5", "007": `"007"`, "": `""`, "\x1b\u009b\u202e": `"\u001b\u009b\u202e"`,
		`{"n": 9007199254740993}`: `{"n":9007199254740993}`,
	} {
		s.expect(0, "OK", "set pets k\x1b", value, "-ttl", "1h")
		s.expect(0, want+"\n", "get pets k\x1b")
		watched(`put "k\x1b" ` + want)
	}
	s.expect(1, "invalid JSON", `set pets k {"a":`)
	s.expect(0, "OK", "set -- pets -ttl 1")
	s.expect(0, "deleted", "del pets k\x1b")
	s.expect(1, "not found", "get pets k\x1b")
	s.expect(0, "shard 1:", "add-shard pets")

	notes := filepath.Join(s.home, "pets", "notes.txt")
	must(t, os.WriteFile(notes, nil, 0o600))
	s.expect(0, "removed pets", "clean")
	must(t, setup.Wait())
	s.expect(1, "made no cluster", "clean pets")
	s.expect(1, "not made by setup", "setup pets 1 1")
	if left, err := filepath.Glob(filepath.Join(s.home, "*", "*")); len(left) != 1 || left[0] != notes {
		t.Errorf("clean left %v, %v", left, err)
	}
}

func TestBadArguments(t *testing.T) {
	s := newShell(t)
	for _, name := range []string{"", ".", "..", "../x", "a/b"} {
		s.expect(1, "must start with", "clean", name)
		s.expect(1, "must start with", "setup", name, "1", "1")
	}
	for line, want := range map[string]string{
		"purr": "unknown command", "set pets k": "NAME KEY VALUE", "set pets k a b": "quote", "setup pets 0 1": "NODES",
		"set pets k -ttl=5s": "in place of VALUE", "get pets --consistency=local": "in place of KEY",
		"test leaderFailure 2": "majority", "serve -shards 0": "from 1 to", "serve -token-file " + os.DevNull: "empty",
	} {
		s.expect(2, want, line)
	}
}

func TestSetupLifecycle(t *testing.T) {
	long.Only(t)
	s := newShell(t)
	setup, await := s.start("setup pets 4 2")
	await("is ready")
	s.expect(1, "is running", "setup pets 4 2")
	s.expect(0, "OK", "set pets cat 9")
	s.expect(0, "node1 left", "leave pets node1")
	await("node1 left")
	must(t, setup.Process.Signal(os.Interrupt))
	must(t, setup.Wait())
	s.expect(1, "not running", "get pets cat")

	setup, await = s.start("setup pets 3 2")
	var url string
	var pid int
	_, err := fmt.Sscanf(await("node2"), "node2 %s pid %d", &url, &pid)
	must(t, err)
	await("is ready")
	first, err := os.FindProcess(pid)
	must(t, err)
	must(t, first.Kill())
	s.expect(0, "9", "get pets cat")

	must(t, setup.Process.Kill())
	must(t, local.Until(s.ctx, func() error { // the servers hold the lock until they end
		if output, _ := s.command("status pets").CombinedOutput(); !strings.Contains(string(output), "not running") {
			return fmt.Errorf("servers outlive setup: %s", output)
		}
		return nil
	}))
	s.expect(0, "removed", "clean pets")
	must(t, os.Remove(s.home)) // it is empty
}

func TestScenarios(t *testing.T) {
	long.Only(t)
	s := newShell(t)
	s.expect(0, `expire "mice/1"`, "")
	s.expect(0, "was elected", "test leaderFailure 3")
	s.expect(0, "PASS", "test replicationTest 5")
}

func TestServersStartInAnyOrder(t *testing.T) {
	long.Only(t)
	const all = "-peers HOST:7002,HOST:7001,HOST:7003"
	for name, flags := range map[string][]string{
		"first server last": {"-peers HOST:7001", "-peers HOST:7001", "-shards 2"},
		"one peer list":     {all, all, all + " -shards 2"},
	} {
		t.Run(name, func(t *testing.T) {
			s, host := newShell(t), nodetest.OwnHost()
			var outputs []func(string) string
			for i, f := range flags {
				_, await := s.start(fmt.Sprintf("serve -dir %d -http :0 -host %s -gossip-port %d %s", i, host, 7003-i, strings.ReplaceAll(f, "HOST", host)))
				outputs = append(outputs, await)
			}
			for i, await := range outputs {
				url := strings.Fields(await("listening on"))[2]
				if i == 0 {
					s.expect(0, "OK", "set "+url+" cat 9")
					s.expect(0, "growing to 3", "add-shard "+url)
				}
				s.expect(0, "9", "get "+url+" cat")
			}
		})
	}
}
