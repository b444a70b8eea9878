package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/transport"
)

// expectProfile checks that data is a whole gzip stream, and has a name in its string table.
func expectProfile(t *testing.T, data []byte, name string) {
	t.Helper()
	plain := result(io.ReadAll(result(gzip.NewReader(bytes.NewReader(data)))(t)))(t)
	if !bytes.Contains(plain, []byte(name)) {
		t.Errorf("the profile lacks %q", name)
	}
}

func TestProfileOfAProcess(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	c := serveCluster(t, "a")
	dir, address := c.dir("a"), c.nodes["a"].ready["copycat"]
	for kind, name := range map[string]string{"cpu": "nanoseconds", "heap": "inuse_space", "goroutine": "copycat.serve"} {
		expect(t, 0, "wrote the "+kind, "profile", "-duration", "10ms", dir, kind, c.dir(kind))
		expectProfile(t, result(os.ReadFile(c.dir(kind)))(t), name)
	}
	expectProfile(t, []byte(expect(t, 0, "", "profile", dir, "heap", "-")), "inuse_space")
	expect(t, 1, "-force replaces it", "profile", "-duration", "1h", dir, "cpu", c.dir("cpu"))
	expect(t, 0, "wrote", "profile", "-force", dir, "heap", c.dir("heap"))
	expect(t, 2, "expected cpu, heap or goroutine", "profile", dir, "mutex", "-")
	expect(t, 2, "must be positive", "profile", "-duration", "0", dir, "cpu", "-")
	expect(t, 2, "at most 1h", "profile", "-duration", "2h", dir, "cpu", "-")
	expect(t, 2, "not a network address", "profile", address, "heap", "-")

	// The node does not rely on the command's checks.
	remote := nodestatus.WithRemote(t.Context(), func(ctx context.Context, address string) (net.Conn, error) {
		return transport.DialOperator(ctx, address, tlsOf(t, c.dir("certs/app")), c.key(t))
	})
	expectRefusal := func(target string, kind nodestatus.ProfileKind, want string) {
		t.Helper()
		_, err := nodestatus.Profile.Call(remote, target, nodestatus.ProfileRequest{Kind: kind})
		if refusal, _ := errors.AsType[nodestatus.Refusal](err); !strings.Contains(string(refusal), want) {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}
	expectRefusal(address, nodestatus.ProfileHeap, "only on its local socket")
	expectRefusal(dir, "mutex", "unknown kind")
}

// The test is not parallel, because a process has one CPU profiler.
func TestCPUProfileEndsWithCallerOrNode(t *testing.T) {
	isProfiling := func() bool {
		var stacks strings.Builder
		noError(t, pprof.Lookup("goroutine").WriteTo(&stacks, 1))
		return strings.Contains(stacks.String(), "pprof.profileWriter")
	}
	if isProfiling() {
		t.Skip("-cpuprofile uses the profiler")
	}
	cfg, file := config(t, "berlin"), filepath.Join(t.TempDir(), "cpu")
	cc := start(t, cfg)
	interrupt := func(ctx context.Context, end func()) {
		code := make(chan int, 1)
		go func() {
			code <- run(ctx, []string{"profile", "-duration", "1h", cfg.CopyCatDataDir, "cpu", file}, nil, io.Discard, t.Output())
		}()
		pollUntil(t, "the profile runs", isProfiling)
		expect(t, 1, "already running", "profile", cfg.CopyCatDataDir, "cpu", "-")
		end()
		if got := <-code; got != 1 {
			t.Errorf("exit code %d, want 1", got)
		}
		pollUntil(t, "the profile has ended", func() bool { return !isProfiling() })
		if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("an interrupted profile left a file: %v", err)
		}
	}
	interrupt(context.WithCancel(t.Context()))
	interrupt(t.Context(), cc.Shutdown)
}

func TestProfileOfANodeWithoutTheRoute(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	socket := result(nodestatus.Serve(dir, "older", slog.New(slog.DiscardHandler), nil))(t)
	expect(t, 1, "a version without this command", "profile", dir, "heap", "-")
	noError(t, socket.Close())
}

func TestDefaultServeMuxHasNoProfiles(t *testing.T) {
	t.Parallel()
	if _, pattern := http.DefaultServeMux.Handler(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/debug/pprof/", nil)); pattern != "" {
		t.Errorf("an import has registered %s", pattern)
	}
}
