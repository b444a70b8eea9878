//go:build system

package encryption

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

// marker is in every key and value of the encrypted structures.
const marker = "q7Zk2-top-secret-Xw9"

func must[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		check(t, err)
		return v
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantKeyError(t testing.TB, err, cause error) {
	t.Helper()
	if _, typed := errors.AsType[*copycat.KeyError](err); !typed || !errors.Is(err, cause) {
		t.Fatalf("got %v, want a KeyError: %v", err, cause)
	}
}

func secret(n byte) []byte { return bytes.Repeat([]byte{n}, 32) }

func keyring(t testing.TB, id copycat.KeyID) *copycat.Keyring {
	return must(copycat.NewKeyring(id, secret(byte(id))))(t)
}

func within(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// await polls until lacks returns nil.
func await(t testing.TB, lacks func() error) {
	t.Helper()
	for ctx := within(t); ; time.Sleep(10 * time.Millisecond) {
		if err := lacks(); err == nil {
			return
		} else if ctx.Err() != nil {
			t.Fatal(err)
		}
	}
}

// tape records bytes.
type tape struct {
	mu   sync.Mutex
	data []byte
}

func (r *tape) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.data = append(r.data, p...)
	return len(p), nil
}

func (r *tape) has(text string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return bytes.Contains(r.data, []byte(text))
}

// cluster has no TLS, and each node's data port is behind a proxy that records both directions.
type cluster struct {
	*copycattest.Cluster
	t    *testing.T
	dirs []string
	logs tape

	mu      sync.Mutex
	traffic []*tape
}

func startCluster(t *testing.T, nodes int, snapshotEntries uint64) *cluster {
	t.Parallel()
	c := &cluster{t: t}
	c.Cluster = copycattest.StartCluster(t, nodes, func(cfg *copycat.Config) {
		cfg.SnapshotEntries, c.dirs = snapshotEntries, append(c.dirs, cfg.CopyCatDataDir)
		cfg.Logger = slog.New(slog.NewTextHandler(&c.logs, &slog.HandlerOptions{Level: slog.LevelDebug}))
		cfg.Hostname, cfg.Insecure = nodetest.OwnHost(), true // TLS would hide what the keyring leaves in the traffic
		cfg.AdvertiseCopyCatPort, cfg.CopyCatPort = c.proxy(cfg.Hostname)
	})
	return c
}

// proxy forwards one port of a loopback address to another, which is free.
func (c *cluster) proxy(host string) (from, to int) {
	l, free := must(net.Listen("tcp", host+":0"))(c.t), must(net.Listen("tcp", host+":0"))(c.t)
	check(c.t, free.Close())
	var running sync.WaitGroup
	c.t.Cleanup(func() { _ = l.Close(); running.Wait() })
	running.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			out, err := net.Dial("tcp", free.Addr().String())
			if err != nil {
				_ = in.Close() // the node is down
				continue
			}
			running.Go(func() { c.record(in, out) })
			running.Go(func() { c.record(out, in) })
		}
	})
	return nodetest.PortIn(c.t, l.Addr().String()), nodetest.PortIn(c.t, free.Addr().String())
}

func (c *cluster) record(from, to net.Conn) {
	r := new(tape)
	c.mu.Lock()
	c.traffic = append(c.traffic, r)
	c.mu.Unlock()
	_, _ = io.Copy(io.MultiWriter(r, to), from)
	_, _ = from.Close(), to.Close()
}

func (c *cluster) tapes() []*tape {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.traffic)
}

// find lists where a text occurs. The nodes must have stopped.
func (c *cluster) find(text string) (places []string) {
	if slices.ContainsFunc(c.tapes(), func(r *tape) bool { return r.has(text) }) {
		places = append(places, "traffic")
	}
	if c.logs.has(text) {
		places = append(places, "logs")
	}
	for _, dir := range c.dirs {
		check(c.t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return err
			}
			data, err := os.ReadFile(path)
			if bytes.Contains(data, []byte(text)) {
				places = append(places, path)
			}
			return err
		}))
	}
	return places
}

// wantNoMarker stops the nodes.
func (c *cluster) wantNoMarker() {
	c.t.Helper()
	for _, n := range c.Nodes {
		if status := fmt.Sprintf("%+v", n.Status()); strings.Contains(status, marker) {
			c.t.Errorf("plaintext in the status: %s", status)
		}
		n.Shutdown()
	}
	if places := c.find(marker); len(places) > 0 {
		c.t.Errorf("plaintext in %v", places)
	}
}

func (c *cluster) encrypted(node int, ring *copycat.Keyring) copycat.CopyCat {
	return must(copycat.Encrypted(c.Nodes[node], ring))(c.t)
}

// awaitStatus waits until a structure's replica on a node satisfies cond.
func (c *cluster) awaitStatus(node int, s *copycat.ID, cond func(copycat.StructureStatus) bool) {
	c.t.Helper()
	await(c.t, func() error {
		if st, ok := c.Nodes[node].DataStructureStatus(s); !ok || !cond(st) {
			return fmt.Errorf("node %d has the status %+v", node, st)
		}
		return nil
	})
}

func hasSnapshot(st copycat.StructureStatus) bool { return st.Snapshot > 0 }

func hasOnlyKey(id copycat.KeyID) func(copycat.StructureStatus) bool {
	return func(st copycat.StructureStatus) bool { return st.Key == id && len(st.OldKeys) == 0 }
}

// journal is a state machine that keeps all changes.
type journal = copycat.Typed[[]string, string, int]

var journals = copycat.TypedMachine[[]string, string, int]{
	Initial: func() []string { return []string{marker} },
	Apply: func(all *[]string, change string, _ copycat.Commit) int {
		*all = append(*all, change)
		return len(*all) - 1
	},
	Digest: func(all *[]string) []byte { return []byte(strings.Join(*all, ",")) },
}

func write(t testing.TB, j *journal, n int) {
	t.Helper()
	for range n {
		must(j.Propose(within(t), marker))(t)
	}
}

func wantChanges(t testing.TB, j *journal, n int) {
	t.Helper()
	check(t, j.View(within(t), copycat.Linearizable, func(all []string) {
		if !slices.Equal(all, slices.Repeat([]string{marker}, n+1)) {
			t.Errorf("the journal has %q, want %d changes", all, n)
		}
	}))
}

// failure returns the error that ends a journal's subscription or its first read.
func failure(t testing.TB, cc copycat.CopyCat, s *copycat.ID, opts ...copycat.SubscribeOption) error {
	j, err := journals.Subscribe(within(t), cc, s, opts...)
	if err != nil {
		return err
	}
	return j.ReadBarrier(within(t))
}
