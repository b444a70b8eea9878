//go:build system

package hosts

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/bench/internal/agent"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

func TestHostsAreGrouped(t *testing.T) {
	t.Parallel()
	var c Config
	for _, text := range []string{"berlin=a", "tokyo=b", "Berlin=c,inside", "lima=d", "berlin=e"} {
		if err := c.add(text); err != nil {
			t.Fatal(err)
		}
	}
	const want = "[{berlin-1 berlin a } {berlin-2 berlin c inside} {berlin-3 berlin e } {tokyo-1 tokyo b } {lima-1 lima d }]"
	if got := fmt.Sprint(c.Hosts); got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if got, want := c.links(), [][2]int{{0, 1}, {0, 3}, {0, 4}, {3, 4}}; !slices.Equal(got, want) {
		t.Errorf("links %v, want %v", got, want)
	}
	for _, bad := range []string{"berlin", "=a", "berlin=", "berlin=a,", "berlin=-oProxyCommand=x", "ber\x1blin=a", strings.Repeat("x", 61) + "=a"} {
		if c.add(bad) == nil {
			t.Errorf("%q was taken", bad)
		}
	}
}

func TestAddress(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ destination, address, loggedInAt, want string }{
		{"me@127.0.0.2", "", "127.0.0.3", "127.0.0.2"},
		{"me@127.0.0.2", "127.0.0.4", "127.0.0.3", "127.0.0.4"},
		{"ssh://me@[::1]:2222", "", "127.0.0.3", "::1"},
		{"me@::1", "", "127.0.0.3", "::1"},
		{"alias", "", "127.0.0.3", "127.0.0.3"},
		{"me@localhost", "", "", "localhost"},
	} {
		if got := (&Host{Destination: c.destination, Address: c.address}).address(c.loggedInAt); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestParseIdentity(t *testing.T) {
	t.Parallel()
	for out, want := range map[string]string{
		"Welcome\n" + identityMark + " Linux aarch64 ::1 50000 127.0.0.3 22\nBye\n": "{linux arm64} 127.0.0.3 <nil>",
		identityMark + " Darwin x86_64\r\n":                                         "{darwin amd64}  <nil>",
		identityMark + " Linux vax\n":                                               "cannot build for Linux on vax",
		"This account is currently not available.\n":                                "runs no shell commands",
	} {
		target, at, err := parseIdentity(out)
		if got := fmt.Sprintf("%v %s %v", target, at, err); !strings.Contains(got, want) {
			t.Errorf("%q: %s, want %s", out, got, want)
		}
	}
}

func TestScriptSuitsEveryLoginShell(t *testing.T) {
	t.Parallel()
	if script := sessionScript(); strings.ContainsAny(strings.ReplaceAll(script, "! ", ""), "'\\!\n#") || !strings.Contains(script, remote.Variable+"="+agent.Role) {
		t.Error(script)
	}
}

func TestLastWords(t *testing.T) {
	t.Parallel()
	var passed strings.Builder
	w := &lastWords{to: &passed, prefix: "lima-1: "}
	for _, piece := range []string{"one\ntw", "o\r\n\n\x1b[2Jthree\n", "four"} {
		_, _ = w.Write([]byte(piece))
	}
	if got, want := w.explain(errors.New("status 1")).Error(), "two; [2Jthree; four (status 1)"; got != want || !strings.HasPrefix(passed.String(), "lima-1: one\nlima-1: two\n") {
		t.Errorf("%q, want %q; passed on %q", got, want, &passed)
	}
}
