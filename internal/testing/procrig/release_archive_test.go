//go:build system

package procrig

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
)

// archiveRollback is one node and its archive, which this build and the command of a release use in turn.
type archiveRollback struct {
	t          *testing.T
	ctx        context.Context
	release    string // the binary
	dir, store string
	offset     atomic.Int64 // of this build's clock
	hasMap     bool
}

// TestReleaseArchiveRollback upgrades an archived node, seals its timeline with a step of the clock, rolls it back
// and upgrades it again. At each stage both builds restore the last write as the latest moment.
func TestReleaseArchiveRollback(t *testing.T) {
	long.Only(t)
	t.Parallel()
	command := &variant{commit: lastRelease.commit, pkg: "cmd/copycat"}
	t.Cleanup(func() { _ = os.RemoveAll(command.dir) })
	r := &archiveRollback{t: t, release: releaseBinary(t, command), dir: filepath.Join(t.TempDir(), "node"), store: t.TempDir()}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	r.ctx = ctx

	r.serveRelease("first")
	r.expectLatest("first")
	r.serveThisBuild("upgraded", 0)
	r.expectLatest("upgraded")
	r.serveThisBuild("corrected", 8*time.Hour)
	r.expectLatest("corrected")
	r.serveRelease("rolled back")
	r.expectLatest("rolled back")
	r.serveThisBuild("upgraded again", 0)
	r.expectLatest("upgraded again")
}

func (r *archiveRollback) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *archiveRollback) await(what string, done func() bool) {
	r.t.Helper()
	for poll := time.Tick(100 * time.Millisecond); !done(); <-poll {
		if r.ctx.Err() != nil {
			r.t.Fatalf("%s: %v", what, r.ctx.Err())
		}
	}
}

// command returns one of the release's commands. Its input stays open, because it exits when that ends.
func (r *archiveRollback) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.ctx, r.release, args...) //nolint:gosec // our own binary
	cmd.Env = append(os.Environ(), "COPYCAT_TEST_AS_COMMAND=1")
	_, err := cmd.StdinPipe()
	r.must(err)
	return cmd
}

func (r *archiveRollback) run(args ...string) (string, error) {
	out, err := r.command(args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	return string(out), err
}

// serveRelease archives one write with the release.
func (r *archiveRollback) serveRelease(value string) {
	serve := r.command("serve", "-dir", r.dir, "-host", "127.0.0.1", "-port", "0", "-gossip-port", "0", "-archive", r.store)
	r.must(serve.Start())
	r.await("the release archives", func() bool {
		status, err := r.run("status", r.dir)
		return err == nil && strings.Contains(status, "written by ") && !strings.Contains(status, "written by no node")
	})
	if !r.hasMap {
		_, err := r.run("create", r.dir, "map", "orders")
		r.must(err)
		r.await("the release archives the map", r.archiveHasMap) // at a stop, it waits only 400 ms for a first copy
		r.hasMap = true
	}
	_, err := r.run("put", r.dir, "orders", "key", value)
	r.must(errors.Join(err, serve.Process.Signal(syscall.SIGTERM), serve.Wait()))
}

func (r *archiveRollback) archiveHasMap() bool {
	in, err := archive.Open(r.ctx, archive.Dir(r.store), archive.Point{})
	if err != nil {
		return false
	}
	info, err := copycat.VerifyBackup(r.ctx, in, copycat.RestoreOptions{})
	r.must(errors.Join(err, in.Close()))
	return len(info.Structures) > 0
}

func (r *archiveRollback) start(dir string) (copycat.CopyCat, *kv.Map[string]) {
	wall := func() time.Time { return time.Now().Add(time.Duration(r.offset.Load())) }
	cfg := &copycat.Config{CopyCatDataDir: dir, Hostname: "127.0.0.1", Logger: slog.New(slog.DiscardHandler)}
	cc, err := copycat.NewCopyCatContext(node.WithEnvironment(r.ctx, node.Environment{Wall: wall}), cfg)
	r.must(err)
	r.t.Cleanup(cc.Shutdown)
	orders, err := kv.Open[string](r.ctx, cc, "orders")
	r.must(err)
	return cc, orders
}

// serveThisBuild archives one write. If the clock starts ahead, it is corrected before that.
func (r *archiveRollback) serveThisBuild(value string, ahead time.Duration) {
	r.offset.Store(int64(ahead))
	cc, orders := r.start(r.dir)
	ended := make(chan error, 1)
	go func() { ended <- archive.Run(r.ctx, cc, archive.Dir(r.store), archive.Options{}) }()
	isArchiving := func() bool { return cc.Status().Archive != nil && cc.Status().Archive.Archiver != "" }
	r.await("this build archives", isArchiving)
	if r.offset.Swap(0) != 0 {
		r.await("a second timeline begins", func() bool {
			timelines, _ := archive.Describe(r.ctx, archive.Dir(r.store))
			return len(timelines) == 2 && isArchiving()
		})
	}
	_, err := orders.Put(r.ctx, "key", value)
	r.must(err)
	cc.Shutdown()
	if err := <-ended; !errors.Is(err, copycat.ErrClosed) {
		r.t.Fatal(err)
	}
}

// expectLatest restores the latest moment with both builds.
func (r *archiveRollback) expectLatest(want string) {
	r.t.Helper()
	check := func(build, dir string, err error) {
		r.t.Helper()
		if err != nil {
			r.t.Errorf("%s refuses after %q: %v", build, want, err)
			return
		}
		cc, orders := r.start(dir)
		defer cc.Shutdown()
		if got, err := orders.Get(r.ctx, "key"); err != nil || got.Value != want {
			r.t.Errorf("%s restores %q (%v), want %q", build, got.Value, err, want)
		}
	}
	dir := filepath.Join(r.t.TempDir(), "restored")
	_, err := r.run("restore", "-at", "latest", r.store, dir)
	check("the release", dir, err)

	dir = r.t.TempDir()
	in, err := archive.Open(r.ctx, archive.Dir(r.store), archive.Point{})
	if err == nil {
		_, err = copycat.Restore(r.ctx, in, dir, copycat.RestoreOptions{})
		err = errors.Join(err, in.Close())
	}
	check("this build", dir, err)
}
