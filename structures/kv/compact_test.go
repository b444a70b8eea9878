package kv

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures"
)

const secret = "ann@acme.example"

// tenants is a map on three nodes. A deleted secret is in its history, in a snapshot and in its log.
type tenants struct {
	*testing.T
	*virtual.Cluster
	m        *Map[string]
	id       *copycat.ID
	deletion uint64
}

func withTenants(t *testing.T, test func(tenants), opts ...Option) {
	withTenantsOn(t, virtual.Options{Nodes: 3}, test, opts...)
}

func withTenantsOn(t *testing.T, cluster virtual.Options, test func(tenants), opts ...Option) {
	t.Parallel()
	virtual.Run(t, cluster, func(t *testing.T, c *virtual.Cluster) {
		ctx, s := t.Context(), tenants{T: t, Cluster: c, m: open[string](t, c.Node(0), opts...), id: copycat.NamedID(t.Name())}
		check(t, virtual.AwaitPeers(ctx, c.Node(0), cluster.Nodes))
		check(t, errorOf(s.m.Put(ctx, "other", "bob")))
		check(t, errorOf(s.m.Put(ctx, "acme", secret)))
		check(t, copycat.TakeSnapshot(ctx, c.Node(0), s.id))
		s.deletion = modelrig.Must(s.m.Delete(ctx, "acme"))(t).Revision
		test(s)
	})
}

func (s tenants) backup() *bytes.Buffer {
	var file bytes.Buffer
	check(s, errorOf(copycat.Backup(s.Context(), s.Node(1), &file, copycat.BackupOptions{})))
	return &file
}

// snapshots returns the contents of the snapshot files under a directory of a node.
func (s tenants) snapshots(node int, dir string) (files []string) {
	names, _ := s.Disk(node).List(dir) // a file has none
	for _, name := range names {
		if name = path.Join(dir, name); path.Ext(name) != ".snap" {
			files = append(files, s.snapshots(node, name)...)
			continue
		}
		file := modelrig.Must(s.Disk(node).Open(name))(s)
		files = append(files, string(modelrig.Must(io.ReadAll(io.NewSectionReader(file, 0, 1<<30)))(s)))
		check(s, file.Close())
	}
	return files
}

// copiesOn returns where a node's replica has the secret.
func (s tenants) copiesOn(node int) (places []string) {
	if strings.Contains(strings.Join(s.snapshots(node, s.Config(node).CopyCatDataDir), ""), secret) {
		places = append(places, "snapshot")
	}
	if slices.ContainsFunc(s.FilesWith(node, secret), func(name string) bool { return path.Ext(name) != ".snap" }) {
		places = append(places, "WAL")
	}
	ctx, target := s.Operator(s.Context(), node)
	at := modelrig.Must(nodestatus.Locate.Call(ctx, target, *s.id))(s)
	for after := uint64(0); ; after++ {
		tail := modelrig.Must(nodestatus.Tail.Call(ctx, target, nodestatus.TailRequest{Location: at, After: after}))(s)
		if bytes.Contains(bytes.Join(tail.Entries, nil), []byte(secret)) {
			return append(places, "log")
		}
		if !tail.Compacted {
			return places
		}
	}
}

func (s tenants) expectErased(m *Map[string]) {
	s.Helper()
	wantError(s, errorOf(m.ViewAt(s.Context(), s.deletion-1)), ErrCompacted)
	wantError(s, firstError(m.Watch(s.Context(), Span{}, s.deletion)), ErrCompacted)
	equal(s, get(s.T, m, "other").Value, "bob")
}

func TestCompactErasesADeletedValue(t *testing.T) {
	withTenants(t, func(s tenants) {
		ctx := s.Context()
		equal(s, bytes.Contains(s.backup().Bytes(), []byte(secret)), true)
		same(s, s.copiesOn(2), []string{"snapshot", "WAL", "log"})
		check(s, errorOf(s.m.Put(ctx, "later", "1")))
		check(s, s.m.Compact(ctx, s.deletion))
		for node := range 3 {
			same(s, s.copiesOn(node), nil)
		}
		s.expectErased(s.m)
		equal(s, modelrig.Must(s.m.ViewAt(ctx, s.deletion))(s).Len(), 1)
		equal(s, take(s, s.m.Watch(ctx, Span{}, s.deletion+1), 1)[0].Key, "later")

		backup := s.backup()
		equal(s, bytes.Contains(backup.Bytes(), []byte(secret)), false)
		check(s, errorOf(copycat.RestoreStructure(ctx, s.Node(0), backup, copycat.NamedID("restored"), copycat.RestoreOptions{Structures: []copycat.ID{*s.id}})))
		restored := modelrig.Must(Open[string](ctx, s.Node(0), "restored"))(s)
		s.expectErased(restored)
		check(s, restored.Compact(ctx, modelrig.Must(restored.Delete(ctx, "later"))(s).Revision))
	})
}

func TestCompactOutlastsALossOfPower(t *testing.T) {
	long.Medium(t)
	withTenants(t, func(s tenants) {
		check(s, s.m.Compact(s.Context(), s.deletion))
		for node := range 3 {
			s.Crash(node)
		}
		for node := range 3 {
			check(s, s.Start(node))
		}
		m := open[string](s, s.Node(2))
		s.expectErased(m)
		for node := range 3 {
			same(s, s.copiesOn(node), nil)
		}
		check(s, m.Compact(s.Context(), s.deletion))
	})
}

func TestCompactNamesAReplicaThatIsAway(t *testing.T) {
	long.Medium(t)
	withTenants(t, func(s tenants) {
		away := s.Node(2).Status().NodeID
		s.Crash(2)
		err := s.m.Compact(s.Context(), s.deletion)
		if !errors.Is(err, copycat.ErrReplicaAway) || strings.Count(err.Error(), "node ") != 1 || !strings.Contains(err.Error(), away) {
			s.Fatalf("got %v, want only node %s to be named", err, away)
		}
		s.expectErased(s.m)
		same(s, append(s.copiesOn(0), s.copiesOn(1)...), nil)

		check(s, s.Start(2))
		check(s, s.m.Compact(s.Context(), s.deletion))
		same(s, s.copiesOn(2), nil)
	})
}

func TestCompactOfAnEncryptedMap(t *testing.T) {
	ring := modelrig.Must(copycat.ParseKeyring("1 " + strings.Repeat("11", 32)))(t)
	withTenants(t, func(s tenants) {
		dir := s.Config(2).CopyCatDataDir
		older := s.snapshots(2, dir)
		check(s, s.m.Compact(s.Context(), s.deletion))
		s.expectErased(open[string](s, s.Node(1), WithKeyring(ring)))
		if left := s.snapshots(2, dir); len(older) != 1 || len(left) != 1 || left[0] == older[0] {
			s.Errorf("a node without the key had %d snapshots, and has %d, which must be one new one", len(older), len(left))
		}
	}, WithKeyring(ring))
}

func TestCompactEndsOnlyWatchersThatAreBehind(t *testing.T) {
	withTenants(t, func(s tenants) {
		ctx, remote := s.Context(), open[string](s, s.Node(1))
		prompt, stalled := remote.Watch(ctx, Span{}, 0), remote.Watch(ctx, Span{}, 0)
		idle := make(chan error)
		go func() {
			for _, err := range remote.Watch(ctx, Key("later"), s.deletion+1) {
				idle <- err
				return
			}
		}()
		check(s, s.m.Compact(ctx, modelrig.Must(s.m.Delete(ctx, "other"))(s).Revision))
		equal(s, take(s, prompt, 1)[0].Old.Value, "bob")

		for range 6 { // later compactions give the stalled watcher no more time
			time.Sleep(time.Second)
			check(s, s.m.Compact(ctx, modelrig.Must(s.m.Put(ctx, "busy", ""))(s).Revision))
		}
		wantError(s, firstError(stalled), ErrCompacted)
		check(s, errorOf(s.m.Put(ctx, "later", "")))
		check(s, <-idle)
	})
}

func TestCompactFailsWithoutHarm(t *testing.T) {
	withTenants(t, func(s tenants) {
		ctx := s.Context()
		wantError(s, s.m.Compact(ctx, 0), structures.ErrInvalid)
		wantError(s, s.m.Compact(ctx, s.deletion+1), structures.ErrInvalid)
		equal(s, modelrig.Must(s.m.ViewAt(ctx, s.deletion-1))(s).Len(), 2)
		heal := s.Isolate(0)
		wantError(s, s.m.Compact(copycat.RequireQuorum(ctx), s.deletion), copycat.ErrNoQuorum)
		heal()
		check(s, s.m.Close(ctx))
		wantError(s, s.m.Compact(context.Background(), s.deletion), structures.ErrClosed)
	})
}

func TestCompactOfABusyMapWithADistantWatcher(t *testing.T) {
	long.Medium(t)
	withTenants(t, func(s tenants) {
		s.SetLatency(0, 2, 80*time.Millisecond)
		s.SetLatency(1, 2, 80*time.Millisecond)
		const puts = 40
		ctx, distant := s.Context(), open[string](s, s.Node(2))
		watch := distant.Watch(ctx, Key("busy"), s.deletion+1)
		var tasks sync.WaitGroup
		tasks.Go(func() { equal(s, len(take(s, watch, puts)), puts) })
		tasks.Go(func() {
			for range puts {
				check(s, errorOf(s.m.Put(ctx, "busy", "")))
			}
		})
		for range 3 {
			check(s, s.m.Compact(ctx, modelrig.Must(s.m.View(ctx))(s).Revision()))
			same(s, s.copiesOn(2), nil)
		}
		tasks.Wait()
	}, WithPlacement(copycat.WithReadDelay(100*time.Millisecond)))
}

func TestCompactBesideAFullDisk(t *testing.T) {
	long.Medium(t)
	withTenants(t, func(s tenants) {
		s.FillDisk(2, 0)
		wantError(s, s.m.Compact(s.Context(), s.deletion), copycat.ErrReplicaAway)
		same(s, append(s.copiesOn(0), s.copiesOn(1)...), nil)
		s.FreeDisk(2)
		check(s, s.m.Compact(s.Context(), s.deletion))
		same(s, s.copiesOn(2), nil)
	})
}

func TestCompactErasesBelowTheReserve(t *testing.T) {
	long.Medium(t)
	withTenants(t, func(s tenants) {
		for node := range 3 {
			s.FillDisk(node, 100<<20)
		}
		time.Sleep(10 * time.Second)
		wantError(s, s.Node(0).Status().Storage, copycat.ErrDiskFull)
		ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
		defer cancel()
		check(s, s.m.Compact(ctx, s.deletion))
		for node := range 3 {
			same(s, s.copiesOn(node), nil)
		}
	})
}
