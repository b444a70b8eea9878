package sharded

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/node"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func (c *cluster) id() *copycat.ID { return copycat.NamedID(c.t.Name()) }

func (c *cluster) groups() int { return len(modelrig.Must(c.Nodes[0].DataStructures(c.ctx))(c.t)) }

// expectCopy restores a backup of one store under another name, and compares and grows it.
func (c *cluster) expectCopy(backup []byte, name string, names []string, entries []Entry[string]) {
	c.t.Helper()
	modelrig.Must(copycat.RestoreStructure(c.ctx, c.Nodes[0], bytes.NewReader(backup), copycat.NamedID(name), copycat.RestoreOptions{Names: names}))(c.t)
	s := modelrig.Must(Open[string](c.ctx, c.Nodes[0], name))(c.t)
	defer func() { modelrig.Is(c.t, s.Close(context.Background()), nil) }()
	modelrig.Equal(c.t, modelrig.Must(s.List(c.ctx, Query{}))(c.t).Entries, entries)
	modelrig.Must(s.AddShard(c.ctx))(c.t)
	modelrig.Equal(c.t, modelrig.Must(s.List(c.ctx, Query{}))(c.t).Entries, entries)
	modelrig.Must(s.Put(c.ctx, testKey(0), "only in the copy"))(c.t)
}

// The first shard is copied before any key has left it, and the second after it has passed keys on to a third.
func TestBackupFollowsKeysBeyondAnEmptyShard(t *testing.T) {
	simulate(t, 1, 1, func(t *testing.T, c *cluster) {
		s, entries := c.stores[0], c.fill(0, 30)
		for range maxMoves {
			s.host.moves <- struct{}{}
		}
		modelrig.Is(t, s.member.update(c.ctx, func(m *pb.Map) error { m.Target = 3; return nil }), nil)
		c.settle(0, 1)
		grow := sync.OnceFunc(func() {
			<-s.host.moves
			modelrig.Is(t, s.Grow(c.ctx, 3), nil)
		})
		var file bytes.Buffer
		modelrig.Must(copycat.Backup(c.ctx, c.Nodes[0], &file, copycat.BackupOptions{Progress: func(p copycat.BackupProgress) {
			if p.Structures >= 2 { // the map and the first shard
				grow()
			}
		}}))(t)
		c.expectCopy(file.Bytes(), "copy", nil, entries)
	}, WithShards(1))
}

// The store grows by a shard after its map is copied, and again after its first shard.
func TestBackupWhileGrowing(t *testing.T) {
	c := start(t, 1, 1, WithShards(2))
	entries := c.fill(0, 30)
	var file bytes.Buffer
	info := modelrig.Must(copycat.Backup(c.ctx, c.Nodes[0], &file, copycat.BackupOptions{Progress: func(p copycat.BackupProgress) {
		modelrig.Is(t, c.stores[0].Grow(c.ctx, 2+min(p.Structures, 2)), nil)
	}}))(t)
	modelrig.Equal(t, len(info.Structures), 5)
	modelrig.Equal(t, modelrig.Must(copycat.VerifyBackup(c.ctx, bytes.NewReader(file.Bytes()), copycat.RestoreOptions{}))(t), info)
	c.expectCopy(file.Bytes(), "copy", nil, entries)
	modelrig.Equal(t, c.list(0, ""), entries)
}

// Backups run back to back while large keys move and are rewritten. Each must restore every key.
func TestBackupWhileKeysMove(t *testing.T) {
	long.Only(t)
	t.Parallel()
	const keys = 200
	c := serve(t, copycattest.StartCluster(t, 2, func(cfg *copycat.Config) { cfg.SnapshotEntries = 40 }), 2, WithShards(1))
	value := strings.Repeat("x", 30<<10)
	for i := range keys {
		c.put(0, testKey(i), value)
	}
	var grown atomic.Bool
	var work errgroup.Group
	work.Go(func() error { defer grown.Store(true); return c.stores[0].Grow(c.ctx, 6) })
	work.Go(func() (err error) {
		for i := 0; !grown.Load() && err == nil; i++ {
			_, err = c.stores[1].Put(c.ctx, testKey(i%keys), value)
		}
		return err
	})
	var backups [][]byte
	for !grown.Load() && len(backups) < 8 {
		backups = append(backups, c.backup())
	}
	modelrig.Is(t, work.Wait(), nil)
	for i, backup := range backups {
		name := fmt.Sprint("copy", i)
		modelrig.Must(copycat.RestoreStructure(c.ctx, c.Nodes[0], bytes.NewReader(backup), copycat.NamedID(name), copycat.RestoreOptions{}))(t)
		s := modelrig.Must(Open[string](c.ctx, c.Nodes[0], name))(t)
		modelrig.Is(t, s.Grow(c.ctx, 6), nil)
		for k := range keys {
			modelrig.Is(t, getError(s.Get(c.ctx, testKey(k), copycat.Linearizable)), nil)
		}
		modelrig.Is(t, s.Close(c.ctx), nil)
		modelrig.Is(t, c.Nodes[1].DeleteDataStructure(c.ctx, copycat.NamedID(name)), nil)
	}
	modelrig.Equal(t, c.groups(), 7)
}

func TestSelectedAsOne(t *testing.T) {
	simulate(t, 2, 1, func(t *testing.T, c *cluster) {
		entries, other := c.fill(0, 10), c.Nodes[1] // which has not opened the store
		backUp := func(opt copycat.BackupOptions, groups int) []byte {
			t.Helper()
			var file bytes.Buffer
			modelrig.Equal(t, len(modelrig.Must(copycat.Backup(c.ctx, other, &file, opt))(t).Structures), groups)
			return file.Bytes()
		}
		store, shard := []copycat.ID{*c.id()}, []copycat.ID{shardset.ShardID(t.Name(), 1)}
		backUp(copycat.BackupOptions{Exclude: store}, 0)
		for _, opt := range []copycat.BackupOptions{{Structures: shard}, {Exclude: shard}} {
			modelrig.Is(t, modelrig.Err(copycat.Backup(c.ctx, other, io.Discard, opt)), copycat.ErrBackupIncomplete)
			opt.AllowIncomplete = true
			partial := backUp(opt, 1+len(opt.Exclude))
			modelrig.Is(t, modelrig.Err(copycat.VerifyBackup(c.ctx, bytes.NewReader(partial), copycat.RestoreOptions{})), copycat.ErrBackupIncomplete)
			modelrig.Is(t, modelrig.Err(copycat.RestoreStructure(c.ctx, other, bytes.NewReader(partial), copycat.NamedID("partial"), copycat.RestoreOptions{})), copycat.ErrBackupIncomplete)
		}
		modelrig.Equal(t, c.groups(), 3)
		backup := backUp(copycat.BackupOptions{Structures: store}, 3)
		c.expectCopy(backup, "named", []string{"named"}, entries)
		c.expectCopy(backup, "aliased", nil, entries)
		modelrig.Equal(t, c.list(0, ""), entries)
		backUp(copycat.BackupOptions{Structures: []copycat.ID{*copycat.NamedID("aliased"), *copycat.NamedID("named")}}, 8)
		modelrig.Is(t, other.DeleteDataStructure(c.ctx, copycat.NamedID("aliased")), nil)
		modelrig.Equal(t, c.groups(), 7)
	}, WithShards(2))
}

func TestAlteredAsOne(t *testing.T) {
	simulate(t, 2, 1, func(t *testing.T, c *cluster) {
		modelrig.Is(t, c.Nodes[1].AlterDataStructure(c.ctx, c.id(), copycat.WithVoters(5), copycat.WithPreferredDataCenter("dc2")), nil)
		modelrig.Is(t, c.stores[0].Grow(c.ctx, 3), nil)
		groups := modelrig.Must(copycat.Backup(c.ctx, c.Nodes[1], io.Discard, copycat.BackupOptions{}))(t).Structures
		modelrig.Equal(t, len(groups), 4)
		modelrig.Equal(t, slices.ContainsFunc(groups, func(s copycat.BackupStructure) bool {
			return s.Options.Voters != 5 || s.Options.PreferredDataCenter != "dc2"
		}), false)
	}, WithShards(2), WithPlacement(copycat.WithVoters(1)))
}

// A read on one server sees what another has written, also while keys move to a shard that inherits the delay.
func TestGrowsUnderAReadDelay(t *testing.T) {
	long.Only(t)
	const delay, keys = 50 * time.Millisecond, 8
	simulate(t, 2, 2, func(t *testing.T, c *cluster) {
		c.fill(0, keys)
		modelrig.Is(t, c.Nodes[1].AlterDataStructure(c.ctx, c.id(), copycat.WithReadDelay(delay)), nil)
		grown := make(chan error, 1)
		go func() { grown <- c.stores[0].Grow(c.ctx, 2) }()
		for i := 0; i < keys || len(grown) == 0; i++ {
			c.put(i%2, testKey(i%keys), fmt.Sprint(i))
			modelrig.Equal(t, c.get(1-i%2, testKey(i%keys)).Value, fmt.Sprint(i))
		}
		modelrig.Is(t, <-grown, nil)
		modelrig.Equal(t, len(c.list(1, "")), keys)
		for _, g := range modelrig.Must(copycat.Backup(c.ctx, c.Nodes[1], io.Discard, copycat.BackupOptions{}))(t).Structures {
			modelrig.Equal(t, g.Options.ReadDelay, delay)
		}
	}, WithShards(1), WithPlacement(copycat.WithVoters(1)))
}

func TestDeletedAsOne(t *testing.T) {
	simulate(t, 1, 1, func(t *testing.T, c *cluster) {
		cc, entries, backup := c.Nodes[0], c.fill(0, 10), c.backup()
		deleteMapOnly := func() { // as nodes of feature level 1 do
			records := modelrig.Must(node.Of(cc))(t).Catalog()
			modelrig.Is(t, records.DeleteRecord(c.ctx, modelrig.Must(records.Locate(c.ctx, *c.id()))(t)), nil)
		}
		reopen := func(want []Entry[string]) {
			t.Helper()
			modelrig.Is(t, c.stores[0].Close(c.ctx), nil)
			modelrig.Is(t, c.open(0), nil)
			modelrig.Is(t, c.stores[0].Grow(c.ctx, 3), nil)
			modelrig.Equal(t, c.list(0, ""), want)
			c.fill(0, 20)
		}
		modelrig.Is(t, c.stores[0].Grow(c.ctx, 3), nil)
		modelrig.Is(t, cc.DeleteDataStructure(c.ctx, c.id()), nil)
		modelrig.Equal(t, c.groups(), 0)
		modelrig.Is(t, cc.CreateDataStructure(c.ctx, c.id()), nil)
		reopen(nil)

		deleteMapOnly()
		modelrig.Is(t, cc.CreateDataStructure(c.ctx, c.id()), nil)
		reopen(nil)

		deleteMapOnly()
		modelrig.Must(copycat.RestoreStructure(c.ctx, cc, bytes.NewReader(backup), c.id(), copycat.RestoreOptions{}))(t)
		reopen(entries)
	}, WithShards(2))
}
