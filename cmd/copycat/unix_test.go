//go:build unix

package main

import (
	"context"
	"crypto/tls"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/statustext"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/transport"
)

func TestHangupReloadsCertificates(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	c := serveCluster(t, "a")
	expect(t, 0, "created a CA", "certs", c.dir("other"), "a=127.0.0.1")
	renewed := tlsOf(t, c.dir("other/a"))
	admitted := func(config *tls.Config) bool {
		conn, err := transport.DialOperator(t.Context(), c.nodes["a"].ready["copycat"], config, c.key(t))
		return err == nil && conn.Close() == nil
	}
	before := tlsOf(t, c.dir("certs/b"))
	noError(t, os.WriteFile(c.dir("certs/a/ca.crt"), []byte("broken"), 0o600), c.nodes["a"].cmd.Process.Signal(syscall.SIGHUP))
	if !admitted(before) || admitted(renewed) {
		t.Fatal("a failed reload changed whom the node trusts")
	}
	noError(t, os.RemoveAll(c.dir("certs/a")), os.Rename(c.dir("other/a"), c.dir("certs/a")), c.nodes["a"].cmd.Process.Signal(syscall.SIGHUP))
	pollUntil(t, "the node trusts the new CA", func() bool { return admitted(renewed) })
	c.nodes["a"].stop(t, syscall.SIGTERM)
}

func TestServeOutlivesTheReaderOfItsLog(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	noError(t, err)
	dir := t.TempDir()
	p := spawnLogging(t, w, dir, "serve", "-dir", dir, "-port", "0", "-gossip-port", "0")
	_, err = p.out.ReadString('\n')
	noError(t, err, r.Close(), w.Close())
	p.stop(t, syscall.SIGTERM) // it logs its shutdown
}

func TestWaitChecksThatTheNodeWouldStartAgain(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	c := serveCluster(t)
	noError(t, os.WriteFile(c.dir("node.yaml"), []byte("rack: r1\n"), 0o600))
	c.serve(t, "a", "-config", c.dir("node.yaml"))
	expect(t, 0, "healthy", "wait", c.dir("a"))
	for _, name := range []string{c.dir("node.yaml"), c.dir("cluster.key")} {
		good, err := os.ReadFile(name)
		noError(t, err, os.WriteFile(name, []byte("rakc: r1"), 0o600))
		if health, err := nodestatus.GetHealth.Call(t.Context(), c.dir("a"), time.Second); err != nil || health.Healthy || !strings.Contains(statustext.Missing(health, nil), "would not return after a restart") {
			t.Errorf("with a broken %s: %+v, %v", name, health, err)
		}
		noError(t, os.WriteFile(name, good, 0o600))
	}
	expect(t, 0, "healthy", "wait", c.dir("a"))
}

func TestInterruptedBackupLeavesNoFile(t *testing.T) {
	t.Parallel()
	signals := []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP}
	if runtime.GOOS == "linux" {
		signals = append(signals, syscall.SIGKILL)
	}
	dir, asked := t.TempDir(), make(chan struct{})
	node, err := nodestatus.Serve(dir, "stalled", slog.New(slog.DiscardHandler), nodestatus.Answers{
		nodestatus.Backup.Route(func(ctx context.Context, _ nodestatus.BackupRequest, _ io.Reader, _ io.Writer) error {
			asked <- struct{}{}
			<-t.Context().Done()
			return ctx.Err()
		}),
	})
	noError(t, err)
	t.Cleanup(func() { noError(t, node.Close()) })
	for _, s := range signals {
		if signal.Ignored(s) {
			continue
		}
		target := t.TempDir()
		p := spawn(t, target, "backup", dir, "file")
		<-asked
		noError(t, p.cmd.Process.Signal(s))
		failure := p.cmd.Wait()
		status, _ := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
		timedOut := status.Signaled() && status.Signal() != s
		if left, err := os.ReadDir(target); failure == nil || timedOut || err != nil || len(left) > 0 {
			t.Errorf("after %v it ends with %v, and leaves %v, %v", s, failure, left, err)
		}
	}
}

func TestRestoreAsRoot(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const user = 12345
	cfg, file := config(t, "berlin"), filepath.Join(t.TempDir(), "backup")
	openMap(t, start(t, cfg), "orders")
	expect(t, 0, "backed up", "backup", cfg.CopyCatDataDir, file)
	expect(t, 0, "chown -R USER:", "restore", file, t.TempDir())
	for _, below := range []string{".", "new/data"} {
		home := t.TempDir()
		noError(t, os.Chown(home, user, user))
		expect(t, 0, "restored", "restore", file, filepath.Join(home, below))
		noError(t, filepath.Walk(home, func(name string, info fs.FileInfo, err error) error {
			if err == nil && info.Sys().(*syscall.Stat_t).Uid != user {
				t.Errorf("%s still belongs to root", name)
			}
			return err
		}))
	}
}
