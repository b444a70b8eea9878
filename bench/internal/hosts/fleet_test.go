//go:build system

package hosts

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/agent"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// TestMain also serves as the agent, and as a node that prints its flags and then echoes its input.
func TestMain(m *testing.M) {
	switch os.Getenv(remote.Variable) {
	case "":
		os.Exit(m.Run())
	case agent.Role:
		os.Exit(agent.Main())
	}
	fmt.Printf("%q\n", os.Args[1:])
	_, _ = io.Copy(os.Stdout, os.Stdin)
}

// openHere has a local shell in the place of ssh. The tests with a real sshd need root, and are in package scenario.
func openHere(t *testing.T, dir string) (*Fleet, error) {
	c := &Config{SSH: `sh -c 'echo Welcome; exec sh -c "$2"' ssh`, Dir: dir}
	if err := c.add("berlin=127.0.0.1"); err != nil {
		t.Fatal(err)
	}
	return Open(t.Context(), c, func(context.Context, string, string, string) (string, error) { return os.Executable() }, io.Discard)
}

func TestSession(t *testing.T) {
	t.Parallel()
	dir := t.TempDir() + `/it's "$(exit 1)" * \ ;`
	if _, err := openHere(t, dir); err == nil || !strings.HasPrefix(err.Error(), "host berlin-1 (127.0.0.1): ") || !strings.Contains(err.Error(), dir) {
		t.Errorf("without the directory: %v", err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	f, err := openHere(t, dir)
	if err != nil {
		t.Fatal(err)
	}
	start := func() *remote.Child {
		node, err := f.Start(f.Context(), 0, []string{"$HOME", "a b"})
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(node.In, "request\n")
		lines := bufio.NewReader(node.Out)
		for _, want := range []string{`["$HOME" "a b"]` + "\n", "request\n"} {
			if got, err := lines.ReadString('\n'); got != want {
				t.Fatalf("the node said %q, %v; want %q", got, err, want)
			}
		}
		return node
	}
	node := start()
	if err := errors.Join(node.In.Close(), node.Wait()); err != nil {
		t.Errorf("a node whose input ended: %v", err)
	}
	node = start()
	if err := errors.Join(node.Kill(), node.Wait()); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Errorf("a node that was killed: %v", err)
	}
	start() // and left running
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestOnlyOpenSSHGetsOptions(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip(err)
	}
	for command, want := range map[string]bool{
		`ssh -F /dev/null`:                                             true,
		`sh -c 'ssh -F /dev/null "$@"' wrapper`:                        true,
		`sh -c 'ssh -F /dev/null "$1" "$2"' wrapper`:                   false,
		`sh -c 'to=$1; shift; ssh -F /dev/null "me@$to" "$@"' wrapper`: true,
		`echo`: false,
	} {
		c := Config{SSH: command, Hosts: []Host{{Destination: "127.0.0.1"}}}
		if got := c.acceptedOptions(t.Context(), &c.Hosts[0]); (got != nil) != want {
			t.Errorf("%s gets the options %q", command, got)
		}
	}
}

func TestWrapperGetsTheDestinationFirst(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip(err)
	}
	c := Config{SSH: `sh -c 'ssh -G -F /dev/null -o "HostKeyAlias=key-$1" "$@"' wrapper`, Hosts: []Host{{Destination: "127.0.0.1"}}}
	c.chooseOptions(t.Context())
	settings, err := c.command(t.Context(), &c.Hosts[0], "true").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"hostkeyalias key-127.0.0.1", "clearallforwardings yes"} {
		if !strings.Contains(string(settings), want) {
			t.Errorf("ssh lacks the setting %q", want)
		}
	}
}

func TestWrapperMayUseOpenSSHForSomeHosts(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("ssh"); err != nil {
		t.Skip(err)
	}
	c := Config{
		SSH:   `sh -c 'case $1 in here) exec sh -c "$2";; *) exec ssh -G -F /dev/null "$@";; esac' wrapper`,
		Hosts: []Host{{Destination: "127.0.0.1"}, {Destination: "here"}},
	}
	c.chooseOptions(t.Context())
	for i, want := range []string{"clearallforwardings yes", "meow"} {
		if out, err := c.command(t.Context(), &c.Hosts[i], "echo meow").Output(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%s did not print %q: %v", c.Hosts[i].Destination, want, err)
		}
	}
}

func TestNoexecDirectoryNamesTheFlag(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := &Config{SSH: `unshare -rm sh -c 'mount -n -t tmpfs -o noexec none "$0" && exec sh -c "$2"' ` + dir, Dir: dir}
	if err := c.add("berlin=127.0.0.1"); err != nil {
		t.Fatal(err)
	}
	if err := c.command(t.Context(), &c.Hosts[0], "true").Run(); err != nil {
		t.Skipf("needs a mount namespace: %v", err)
	}
	_, err := Open(t.Context(), c, func(context.Context, string, string, string) (string, error) { return exec.LookPath("true") }, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "with -dir") {
		t.Errorf("got %v", err)
	}
}

func TestSurveyNamesHostsThatLackBBR(t *testing.T) {
	t.Parallel()
	host := func(center, allowed string) HostFacts {
		return HostFacts{Name: center + "-1", Center: center, Facts: agent.Facts{TCP: map[string]string{allowedAlgorithms: allowed}}}
	}
	s := Survey{
		Hosts: []HostFacts{host("a", "reno cubic bbr"), host("b", "reno cubic"), host("near", "reno cubic"), host("mac", "")},
		Links: []Link{{From: "a", To: "b", RoundTrip: distant}, {From: "a", To: "near", RoundTrip: distant / 2}, {From: "a", To: "mac", RoundTrip: distant}},
	}
	var out strings.Builder
	if err := s.Write(&out); err != nil || !strings.Contains(out.String(), "BBR is not available on b-1. ") {
		t.Errorf("%v:\n%s", err, &out)
	}
}
