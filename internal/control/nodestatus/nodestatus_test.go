package nodestatus

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/testenv"
)

// TestServe asks a server, on a short path and on one that is too long for a
// socket, after another process has left its socket behind.
func TestServe(t *testing.T) {
	t.Parallel()
	for name, dir := range map[string]string{
		"short": testenv.SocketDir(t), "long": filepath.Join(t.TempDir(), strings.Repeat("a-long-name-", 10)),
	} {
		if err := os.MkdirAll(dir, 0o750); err != nil {
			t.Fatal(err)
		}
		if _, err := Ask(t.Context(), dir); !errors.Is(err, ErrNotRunning) {
			t.Errorf("%s: nobody there: %v", name, err)
		}
		unique := filepath.Base(t.TempDir()) + name
		path, extra, opened, err := place(dir, unique)
		if opened != nil {
			t.Cleanup(func() { _ = opened.Close() })
		}
		if err != nil || (extra == "") != (len(filepath.Join(dir, socketName)) <= maxSocketPath) {
			t.Fatalf("%s: %s, %q, %v", name, path, extra, err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil { // left behind
			t.Fatal(err)
		}
		if _, err := Ask(t.Context(), dir); !errors.Is(err, ErrNotRunning) {
			t.Errorf("%s: left behind: %v", name, err)
		}
		known := id.Structure{15: 1}
		want := Status{Version: Version, NodeID: name, Structures: []Structure{{ID: "s"}}}
		s, err := Serve(dir, unique, slog.New(slog.DiscardHandler), Answers{
			GetStatus.Route(func(context.Context, struct{}) (Status, error) { return want, nil }),
			GetHoldings.Route(func(_ context.Context, structure id.Structure) (Holdings, error) {
				if structure != known {
					return Holdings{}, errors.New("no such text")
				}
				return Holdings{Record: Record{Birth: 7, Recovery: 1 << 16, Deleted: 9, Follows: 3}, Nodes: []Holding{{NodeID: "a b", Error: "silent"}}}, nil
			}),
			Forget.Route(func(_ context.Context, lost Lost) (struct{}, error) {
				if lost != (Lost{known, 7}) {
					return struct{}{}, errors.New("another one")
				}
				return struct{}{}, nil
			}),
		})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
		got, err := Ask(t.Context(), dir)
		if err != nil || got.NodeID != name || len(got.Structures) != 1 {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
		if _, err := GetHoldings.Call(t.Context(), dir, id.Structure{15: 2}); err == nil || !strings.Contains(err.Error(), "no such text") {
			t.Errorf("%s: holdings of another: %v", name, err)
		}
		if h, err := GetHoldings.Call(t.Context(), dir, known); err != nil || h.Record != (Record{Birth: 7, Recovery: 1 << 16, Deleted: 9, Follows: 3}) || len(h.Nodes) != 1 || h.Nodes[0].NodeID != "a b" || h.Nodes[0].Error == "" {
			t.Errorf("%s: holdings %+v, %v", name, h, err)
		}
		if _, err := Forget.Call(t.Context(), dir, Lost{known, 7}); err != nil {
			t.Errorf("%s: forget: %v", name, err)
		}
		if _, err := Forget.Call(t.Context(), dir, Lost{known, 8}); err == nil || !strings.Contains(err.Error(), "another one") {
			t.Errorf("%s: forget another birth: %v", name, err)
		}
		want.Version = Version + 1
		if _, err := Ask(t.Context(), dir); err == nil {
			t.Errorf("%s: an answer of a newer version was taken", name)
		}
		if err := s.Close(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s: the socket is left", name)
		}
		if _, err := Ask(t.Context(), dir); !errors.Is(err, ErrNotRunning) {
			t.Errorf("%s: after the end: %v", name, err)
		}
	}
}

// TestTemporaryPathFitsASocket covers the systems without /proc, such as macOS.
func TestTemporaryPathFitsASocket(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not read TMPDIR")
	}
	const macOS = "/var/folders/zz/zyxvpxvq6csfxvn_n0000000000000/T"
	for tmpdir, want := range map[string]string{macOS: macOS, "/" + strings.Repeat("x", 79): "/tmp"} {
		t.Setenv("TMPDIR", tmpdir)
		if path := temporaryPath("/data", id.Node{}.String()); len(path) > maxSocketPath || filepath.Dir(path) != want {
			t.Errorf("the socket is %s, want at most %d bytes in %s", path, maxSocketPath, want)
		}
	}
}

// TestComplaintsOfTheServer: net/http writes to the program's global logger
// unless it is given another one.
func TestComplaintsOfTheServer(t *testing.T) {
	t.Parallel()
	var text bytes.Buffer // is read when the server has ended
	dir := t.TempDir()
	s, err := Serve(dir, "name", slog.New(slog.NewTextHandler(&text, nil)), Answers{GetStatus.Route(func(context.Context, struct{}) (Status, error) { panic("broken") })})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Ask(t.Context(), dir); err == nil || errors.Is(err, ErrNotRunning) {
		t.Errorf("a node that breaks off: %v", err)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	if !strings.Contains(text.String(), "panic serving") || !strings.Contains(text.String(), "level=WARN") {
		t.Errorf("the node's log says %q", &text)
	}
}

// TestNobodyAnswers: a process that stands still is not one that does not run,
// and a directory that is not there is most often a slip of the pen.
func TestNobodyAnswers(t *testing.T) {
	t.Parallel()
	dir := testenv.SocketDir(t)
	l, err := net.Listen("unix", filepath.Join(dir, socketName))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond) // nobody accepts
	defer cancel()
	if _, err := Ask(ctx, dir); !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrNotRunning) || !strings.Contains(err.Error(), "does not answer") {
		t.Errorf("a node that stands still: %v", err)
	}
	for path, want := range map[string]string{filepath.Join(dir, "typo"): "no such file", t.TempDir(): "no data directory"} {
		if _, err := Ask(t.Context(), path); !errors.Is(err, ErrNotRunning) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), socketName) {
			t.Errorf("%s: %v", path, err)
		}
	}
}

// TestAnotherUser: whoever may not look into a directory is told so, and not that no
// node runs on it.
func TestAnotherUser(t *testing.T) {
	t.Parallel()
	if os.Geteuid() == 0 {
		t.Skip("root may look into every directory")
	}
	closed, withSocket := t.TempDir(), testenv.SocketDir(t)
	l, err := net.Listen("unix", filepath.Join(withSocket, socketName))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := os.Chmod(filepath.Join(withSocket, socketName), 0); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(closed, 0); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{closed, withSocket} {
		if _, err := Ask(t.Context(), dir); !errors.Is(err, fs.ErrPermission) || errors.Is(err, ErrNotRunning) {
			t.Errorf("%s: %v", dir, err)
		}
	}
}
