package sharded

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// restoreShards restores the first n shards for a store of another name, without a shard map.
func (c *cluster) restoreShards(backup []byte, name string, n uint32) {
	for i := range n {
		opt := copycat.RestoreOptions{Structures: []copycat.ID{shardset.ShardID(c.t.Name(), i)}, AllowIncomplete: true}
		modelrig.Must(copycat.RestoreStructure(c.ctx, c.Nodes[0], bytes.NewReader(backup), new(shardset.ShardID(name, i)), opt))(c.t)
	}
}

func TestCrashedRestoreIsNotServed(t *testing.T) {
	t.Parallel()
	const shards = 4
	virtual.Run(t, virtual.Options{Nodes: 1, Log: io.Discard}, func(t *testing.T, machines *virtual.Cluster) {
		c := serveOn(t, nil, []copycat.CopyCat{machines.Node(0)}, 1, WithShards(shards))
		entries, backup, before := c.fill(0, 20), c.backup(), c.groups()
		opt := copycat.RestoreOptions{Names: []string{"copy"}}
		restored := modelrig.Go(func() (copycat.BackupInfo, error) {
			return copycat.RestoreStructure(c.ctx, c.Nodes[0], bytes.NewReader(backup), copycat.NamedID("copy"), opt)
		})
		for c.groups() < before+shards/2 {
			time.Sleep(time.Microsecond)
		}
		machines.Crash(0)
		if modelrig.Err(restored()) == nil {
			t.Fatal("the restore has succeeded")
		}
		modelrig.Is(t, machines.Start(0), nil)
		c.Nodes[0] = machines.Node(0)
		for n := 1; n <= shards; n++ {
			modelrig.Is(t, modelrig.Err(Open[string](c.ctx, c.Nodes[0], "copy", WithShards(n))), ErrPartlyRestored)
		}
		existing := modelrig.Must(copycat.Existing(c.Nodes[0]))(t)
		modelrig.Is(t, modelrig.Err(Open[string](c.ctx, existing, "copy")), copycat.ErrUnknownStructure)
		c.expectCopy(backup, "copy", opt.Names, entries)
	})
}

func TestCreationOverRestoredShards(t *testing.T) {
	simulate(t, 1, 1, func(t *testing.T, c *cluster) {
		cc, entries, backup := c.Nodes[0], c.fill(0, 20), c.backup()
		expect := func(name string, want []Entry[string]) {
			t.Helper()
			s := modelrig.Must(Open[string](c.ctx, cc, name, c.opts...))(t)
			modelrig.Equal(t, modelrig.Must(s.List(c.ctx, Query{}))(t).Entries, want)
			modelrig.Is(t, s.Close(context.Background()), nil)
		}
		c.restoreShards(backup, "whole", 2)
		expect("whole", entries)

		c.restoreShards(backup, "given up", 1)
		modelrig.Is(t, cc.DeleteDataStructure(c.ctx, new(shardset.ShardID("given up", 0))), nil)
		expect("given up", nil)

		c.restoreShards(backup, "created", 1)
		modelrig.Is(t, cc.CreateDataStructure(c.ctx, copycat.NamedID("created")), nil)
		for range 2 {
			modelrig.Is(t, modelrig.Err(Open[string](c.ctx, cc, "created", c.opts...)), ErrPartlyRestored)
		}
		modelrig.Is(t, cc.DeleteDataStructure(c.ctx, copycat.NamedID("created")), nil)
		c.expectCopy(backup, "created", []string{"created"}, entries)
	}, WithShards(2))
}
