package structures_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/value"
)

const mib = 1 << 20

// noise returns bytes that do not compress.
func noise(seed byte, size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data) // it never fails
	return data
}

func sameBytes(t *testing.T, got, want []byte) {
	t.Helper()
	if !bytes.Equal(got, want) {
		t.Fatalf("got %d bytes that differ from the %d written", len(got), len(want))
	}
}

func openBlobs(t *testing.T, cc copycat.CopyCat, name string, opts ...kv.Option) *kv.Map[[]byte] {
	t.Helper()
	return rig.Must(kv.Open[[]byte](t.Context(), cc, name, opts...))(t)
}

func openBlob(t *testing.T, cc copycat.CopyCat, name string, opts ...value.Option) *value.Value[[]byte] {
	t.Helper()
	return rig.Must(value.Open[[]byte](t.Context(), cc, name, opts...))(t)
}

func featureLevel(c *virtual.Cluster, name string) uint32 {
	time.Sleep(time.Second) // a replica publishes its status with the next tick
	status, _ := c.Node(0).DataStructureStatus(copycat.NamedID(name))
	return status.FeatureLevel
}

func mentions(t *testing.T, err, want error, parts ...string) {
	t.Helper()
	rig.Is(t, err, want)
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q lacks %q", err, part)
		}
	}
}

func TestAnyHandleReadsALargeValue(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	snapshotSoon := func(_ int, cfg *copycat.Config) { cfg.SnapshotBytes = 8 * mib }
	virtual.Run(t, virtual.Options{Nodes: 3, Configure: snapshotSoon}, func(t *testing.T, c *virtual.Cluster) {
		ctx, first, second := t.Context(), noise(1, 6*mib), noise(2, 6*mib)
		writer, reader := openBlobs(t, c.Node(0), "map", kv.WithMaxValueBytes(6*mib)), openBlobs(t, c.Node(1), "map")
		next := rig.Pull(t, reader.Watch(ctx, kv.Span{}, 0))
		put := rig.Must(writer.Put(ctx, "key", first))(t)
		sameBytes(t, rig.Must(next())(t).New.Value, first)
		rig.Is(t, writer.Txn(ctx, func(tx *kv.Txn[[]byte]) error { return tx.Put("key", second) }), nil)
		sameBytes(t, rig.Must(next())(t).New.Value, second)
		rig.Equal(t, featureLevel(c, "map"), 4)

		watched := rig.Pull(t, openBlob(t, c.Node(1), "value").Watch(ctx))
		rig.Must(watched())(t)
		rig.Must(openBlob(t, c.Node(0), "value", value.WithMaxValueBytes(6*mib)).Set(ctx, first))(t)
		sameBytes(t, rig.Must(watched())(t).Value, first)

		rig.Eventually(t, func() bool {
			status, _ := c.Node(1).DataStructureStatus(copycat.NamedID("map"))
			return status.Snapshot == 2 // both puts
		})
		c.Stop(1)
		rig.Is(t, c.Start(1), nil)
		reader = openBlobs(t, c.Node(1), "map")
		sameBytes(t, rig.Must(rig.Must(reader.ViewAt(ctx, put.Revision))(t).Get("key"))(t).Value, first)
		sameBytes(t, rig.Must(rig.Must(reader.Delete(ctx, "key"))(t).Previous())(t).Value, second)
		sameBytes(t, rig.Must(openBlob(t, c.Node(1), "value").Get(ctx))(t).Value, first)
	})
}

// An overwrite has both values in one record of the snapshot.
func TestLargestValue(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const largest = 32*mib - 16<<10
	ceiling := func(_ int, cfg *copycat.Config) { cfg.MaxProposalBytes, cfg.SnapshotBytes = 32*mib, 40*mib }
	virtual.Run(t, virtual.Options{Nodes: 2, Configure: ceiling}, func(t *testing.T, c *virtual.Cluster) {
		ctx, key, data := t.Context(), strings.Repeat("k", structures.MaxKeyBytes), noise(1, largest)
		m := openBlobs(t, c.Node(0), "map", kv.WithMaxValueBytes(largest))
		put := rig.Must(m.Put(ctx, key, noise(2, largest)))(t)
		rig.Must(m.CompareAndSwap(ctx, key, put.Revision, data, kv.WithTTL(time.Hour), kv.WithFence(key, 1)))(t)
		rig.Eventually(t, func() bool {
			status, _ := c.Node(0).DataStructureStatus(copycat.NamedID("map"))
			return status.Snapshot == 2 // both puts
		})
		sameBytes(t, rig.Must(openBlobs(t, c.Node(1), "map").Get(ctx, key))(t).Value, data)
	})
}

func TestLargeValueInBackupAndArchive(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		ctx, cc, store, data := t.Context(), c.Node(0), &memstore.Store{}, noise(1, 6*mib)
		archiving, stop := context.WithCancel(ctx)
		var archiver sync.WaitGroup
		defer archiver.Wait()
		defer stop()
		archiver.Go(func() { _ = archive.Run(archiving, cc, store, archive.Options{}) }) // Open shows whether it has worked
		m, v := openBlobs(t, cc, "map", kv.WithMaxValueBytes(6*mib)), openBlob(t, cc, "value", value.WithMaxValueBytes(6*mib))
		time.Sleep(5 * time.Second)
		rig.Must(m.Put(ctx, "key", data))(t)
		rig.Must(v.Set(ctx, data))(t)
		time.Sleep(5 * time.Second)

		var backup bytes.Buffer
		rig.Must(copycat.Backup(ctx, cc, &backup, copycat.BackupOptions{}))(t)
		latest := rig.Must(archive.Open(ctx, store, archive.Point{}))(t)
		archived := rig.Must(io.ReadAll(latest))(t)
		rig.Is(t, latest.Close(), nil)
		stop()
		for prefix, from := range map[string][]byte{"backup of ": backup.Bytes(), "archive of ": archived} {
			for _, name := range []string{"map", "value"} {
				only := copycat.RestoreOptions{Structures: []copycat.ID{*copycat.NamedID(name)}}
				rig.Must(copycat.RestoreStructure(ctx, cc, bytes.NewReader(from), copycat.NamedID(prefix+name), only))(t)
			}
			sameBytes(t, rig.Must(openBlobs(t, cc, prefix+"map").Get(ctx, "key"))(t).Value, data)
			sameBytes(t, rig.Must(openBlob(t, cc, prefix+"value").Get(ctx))(t).Value, data)
			rig.Equal(t, featureLevel(c, prefix+"map"), 4)
		}
	})
}

func TestOnlyALargeValueRaisesTheLevel(t *testing.T) {
	long.Medium(t)
	trio(t, func(t *testing.T, c *virtual.Cluster) {
		ctx, large := t.Context(), make([]byte, mib+1)
		m, v := openBlobs(t, c.Node(0), "map", kv.WithMaxValueBytes(6*mib)), openBlob(t, c.Node(0), "value", value.WithMaxValueBytes(6*mib))
		openBlobs(t, c.Node(2), "map")
		openBlob(t, c.Node(2), "value")
		rig.Must(m.Put(ctx, "key", large[:mib]))(t)
		rig.Must(v.Set(ctx, large[:mib]))(t)
		rig.Equal(t, max(featureLevel(c, "map"), featureLevel(c, "value")) < 4, true)
		rig.Must(m.Put(ctx, "key", large))(t)
		rig.Must(v.Set(ctx, large))(t)
		rig.Equal(t, min(featureLevel(c, "map"), featureLevel(c, "value")), 4)
	})
}

// wrappedNode hides a node's type, as a program's own decorator does.
type wrappedNode struct{ copycat.CopyCat }

func TestOpenRefusesAnUnusableLimit(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		ctx, cc := t.Context(), c.Node(0)
		for limit, why := range map[int]string{0: "positive", -1: "positive", 8 * mib: "MaxProposalBytes", math.MaxInt: "MaxProposalBytes"} {
			mentions(t, rig.Err(kv.Open[int](ctx, cc, "refused", kv.WithMaxValueBytes(limit))), structures.ErrInvalid, "kv.WithMaxValueBytes", why)
			mentions(t, rig.Err(value.Open[int](ctx, cc, "refused", value.WithMaxValueBytes(limit))), structures.ErrInvalid, "value.WithMaxValueBytes", why)
		}
		rig.Is(t, rig.Err(value.OpenCounter(ctx, cc, "refused", value.WithMaxValueBytes(mib))), structures.ErrInvalid)
		rig.Equal(t, len(rig.Must(cc.DataStructures(ctx))(t)), 0)
		mentions(t, rig.Err(kv.Open[int](ctx, wrappedNode{cc}, "map", kv.WithMaxValueBytes(8*mib))), structures.ErrInvalid, "MaxProposalBytes")
	})
}

func TestWritesBeyondTheHandlesLimit(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		ctx, cc, data := t.Context(), c.Node(0), make([]byte, 6*mib+1)
		type document struct{ Body []byte }
		documents := rig.Must(kv.Open[document](ctx, cc, "map"))(t)
		err := rig.Err(documents.Put(ctx, "key", document{data[:800<<10]}))
		mentions(t, err, structures.ErrTooLarge, "kv.WithMaxValueBytes")
		size, _ := errors.AsType[*structures.SizeError](err)
		rig.Equal(t, size, &structures.SizeError{What: "value", Size: 1_092_279, Limit: mib})
		mentions(t, rig.Err(openBlob(t, cc, "value", value.WithMaxValueBytes(10)).Set(ctx, data[:11])), structures.ErrTooLarge, "11 bytes", "value.WithMaxValueBytes")

		for limit, values := range map[int][]int{2 * mib: {2 * mib, 2 * mib}, 6 * mib: {6 * mib, 20 << 10}} {
			m := openBlobs(t, cc, "map", kv.WithMaxValueBytes(limit))
			rig.Is(t, rig.Err(m.Put(ctx, "key", data[:limit+1])), structures.ErrTooLarge)
			rig.Is(t, rig.Err(m.Batch().Put("a", data[:values[0]]).Put("b", data[:values[1]]).Commit(ctx)), structures.ErrTooLarge)
		}
		// Only the whole command shows that this is too large.
		fences := make([]kv.PutOption, 5)
		for i := range fences {
			fences[i] = kv.WithFence(strings.Repeat("f", structures.MaxKeyBytes), 1)
		}
		rig.Is(t, rig.Err(openBlobs(t, cc, "map", kv.WithMaxValueBytes(6*mib)).Put(ctx, "key", data[:6*mib], fences...)), structures.ErrTooLarge)
		rig.Equal(t, rig.Must(documents.View(ctx))(t).Revision(), 0)
		rig.Equal(t, featureLevel(c, "map") < 4, true)
	})
}

// The raise would end the rollback although nothing was stored.
func TestBatchThatNoProposalHoldsRaisesNothing(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	small := func(_ int, cfg *copycat.Config) { cfg.MaxProposalBytes = 2 * mib }
	virtual.Run(t, virtual.Options{Nodes: 1, Configure: small}, func(t *testing.T, c *virtual.Cluster) {
		m, data := openBlobs(t, c.Node(0), "map", kv.WithMaxValueBytes(3*mib/2)), noise(1, 3*mib/2)
		before := featureLevel(c, "map")
		rig.Is(t, rig.Err(m.Batch().Put("a", data).Put("b", data).Commit(t.Context())), structures.ErrTooLarge)
		rig.Equal(t, featureLevel(c, "map"), before)
	})
}
