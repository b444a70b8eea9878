package sharded

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/mirror"
	"github.com/copycat-replication/copycat/internal/structure/backupfile"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/shard"
)

func (c *cluster) backup() []byte {
	var out bytes.Buffer
	modelrig.Must(copycat.Backup(c.ctx, c.Nodes[0], &out, copycat.BackupOptions{}))(c.t)
	return out.Bytes()
}

func TestBackupAndRestore(t *testing.T) {
	c := start(t, 1, 1, WithShards(1), WithTakeoverAfter(time.Hour))
	entries := c.fill(0, 10)
	modelrig.Is(t, c.stores[0].Grow(c.ctx, 2), nil)
	backup := c.backup()
	c.put(0, testKey(0), "not in the backup")
	cursor := c.watch(0, "", "").Cursor()

	c = serve(t, copycattest.StartCluster(t, 2, func(cfg *copycat.Config) {
		if len(cfg.PeersToContact) == 0 {
			modelrig.Must(copycat.Restore(c.ctx, bytes.NewReader(backup), cfg.CopyCatDataDir, copycat.RestoreOptions{}))(t)
		}
	}), 2)
	modelrig.Equal(t, c.fill(1, len(entries)), entries)
	modelrig.Is(t, c.stores[0].Grow(c.ctx, 3), nil)
	modelrig.Equal(t, c.list(1, ""), entries)
	c.put(0, testKey(0), "the old cursor would skip this")
	modelrig.Is(t, modelrig.Err(c.stores[0].Watch(c.ctx, "", cursor)), ErrBadCursor)
}

func TestRestoreInTheSameCluster(t *testing.T) {
	long.Only(t)
	c := start(t, 1, 1, WithShards(1))
	entries, backup, cursor := c.fill(0, 10), c.backup(), c.watch(0, "", "").Cursor()
	modelrig.Is(t, c.stores[0].Grow(c.ctx, 2), nil)
	modelrig.Is(t, c.stores[0].Close(c.ctx), nil)
	for _, name := range c.names() {
		modelrig.Is(t, c.Nodes[0].DeleteDataStructure(c.ctx, copycat.NamedID(name)), nil)
	}
	c.restoreGroups(backup, false)
	modelrig.Is(t, c.open(0), nil)
	s := c.stores[0]
	modelrig.Is(t, modelrig.Err(s.Watch(c.ctx, "", cursor)), ErrBadCursor)
	modelrig.Is(t, s.Grow(c.ctx, 2), nil)
	modelrig.Equal(t, c.list(0, ""), entries)

	// Now the shard has keys, so it must not come back empty.
	id := copycat.NamedID(shardset.ShardName(t.Name(), 1))
	modelrig.Is(t, c.Nodes[0].DeleteDataStructure(c.ctx, id), nil)
	modelrig.Is(t, s.host.recreate(c.ctx, 1, s.router), nil)
	modelrig.Is(t, c.Nodes[0].AlterDataStructure(c.ctx, id, copycat.WithVoters(1)), copycat.ErrDeleted)
}

// The moments of a move from one shard to two. Those from atFreeze to atRelease belong to its first segment.
const (
	atStart = iota
	atTarget
	atFreeze
	atFirstChunk
	atLastChunk
	atRelease
	atEnd
)

// backupEachMoment takes the mover's place for one segment of four keys.
func (c *cluster) backupEachMoment() [][]byte {
	s, backups := c.stores[0], [][]byte{c.backup()}
	for range maxMoves {
		s.host.moves <- struct{}{}
	}
	modelrig.Is(c.t, s.member.update(c.ctx, func(m *pb.Map) error { m.Target = 2; return nil }), nil)
	c.settle(0, 1)
	for backups = append(backups, c.backup()); len(backups) < atEnd; {
		out := modelrig.Must(s.host.replicas[0].Load().outgoing())(c.t)
		limits := shard.Limits{Keys: 4, Bytes: 1 << 20, ChunkBytes: 1 << 20}
		for _, step := range out.Steps(limits) {
			if chunk := step.Command.GetChunk(); chunk != nil {
				limits.ChunkBytes = uint32(len(chunk.GetData())/2 + 1)
			}
		}
		for _, step := range out.Steps(limits) {
			modelrig.Must(s.router.ask(c.ctx, &pb.Request{Type: pb.Request_COMMAND, Shard: step.Shard, Command: step.Command}))(c.t)
			if !step.Command.GetStartTiming() { // which moves nothing
				backups = append(backups, c.backup())
			}
		}
	}
	<-s.host.moves
	modelrig.Is(c.t, s.Grow(c.ctx, 2), nil)
	return append(backups, c.backup())
}

func (c *cluster) names() []string {
	return []string{c.t.Name(), shardset.ShardName(c.t.Name(), 0), shardset.ShardName(c.t.Name(), 1)}
}

// splice returns a backup with the shard map and the two shards, each from its own backup.
func (c *cluster) splice(backups ...[]byte) []byte {
	var out bytes.Buffer
	w := backupfile.NewWriter(&out, backupfile.Header{}, nil)
	for i, name := range slices.Backward(c.names()) {
		r := modelrig.Must(backupfile.NewReader(c.ctx, bytes.NewReader(backups[i]), nil))(c.t)
		for s, err := r.Next(); err == nil; s, err = r.Next() {
			if s == *copycat.NamedID(name) {
				w.Extra()
				modelrig.Is(c.t, w.Section(s, 0, r), nil)
			}
		}
	}
	modelrig.Is(c.t, w.Finish(), nil)
	return out.Bytes()
}

// restoreGroups restores the store one group at a time.
func (c *cluster) restoreGroups(backup []byte, allowIncomplete bool) {
	for _, name := range c.names() {
		id := copycat.NamedID(name)
		_, err := copycat.RestoreStructure(c.ctx, c.Nodes[0], bytes.NewReader(backup), id, copycat.RestoreOptions{Structures: []copycat.ID{*id}, AllowIncomplete: allowIncomplete})
		if !errors.Is(err, copycat.ErrUnknownStructure) {
			modelrig.Is(c.t, err, nil)
		}
	}
}

// expectCommandsRead reads the store as the CLI does, before a server has opened it.
func (c *cluster) expectCommandsRead(entries []Entry[string], want error, lost int) {
	var rows []inquiry.Row
	ask := func(req inquiry.Request) error {
		node := &mirror.Node{Dir: c.Nodes[0].Status().DataDir, Name: c.t.Name(), ID: *copycat.NamedID(c.t.Name()), Timeout: time.Minute}
		s := modelrig.Must(Open[string](c.ctx, node, node.Name))(c.t)
		defer func() { modelrig.Is(c.t, s.Close(c.ctx), nil) }()
		rows = nil
		return modelrig.Err(node.Answer(c.ctx, req, func(row inquiry.Row) error { rows = append(rows, row); return nil }))
	}
	if err := ask(inquiry.Request{Op: inquiry.List}); (err == nil) != (want == nil) || err == nil && len(rows) != len(entries) {
		c.t.Errorf("the listing has %d keys and the error %v", len(rows), err)
	}
	for _, e := range entries {
		if ask(inquiry.Request{Op: inquiry.Get, Key: e.Key}) != nil {
			lost--
		} else {
			modelrig.Equal(c.t, rows, []inquiry.Row{rowOf(e)})
		}
	}
	modelrig.Equal(c.t, lost, 0)
}

func TestRestoreOfBackupDuringMove(t *testing.T) {
	long.Only(t)
	c := start(t, 1, 1, WithShards(1))
	entries := c.fill(0, 20)
	backups := c.backupEachMoment()
	moved := len(slices.DeleteFunc(slices.Clone(entries), func(e Entry[string]) bool { return c.stores[0].ShardOf(e.Key) == 0 }))
	for _, tc := range []struct {
		shardMap, source, destination int
		want                          error
		failing, lost                 int
	}{
		{atTarget, atRelease, atTarget, ErrInconsistent, 4, 4},
		{atStart, atEnd, atStart, ErrInconsistent, moved, moved},
		{atEnd, atEnd, atRelease, ErrInconsistent, moved - 4, moved - 4},
		{atEnd, atTarget, atRelease, nil, 0, 0},
		{atTarget, atFreeze, atEnd, nil, 0, 0},
		{atTarget, atTarget, atFirstChunk, nil, 0, 0},
		{atStart, atEnd, atEnd, nil, 0, 0},
		{atStart, atFreeze, atStart, nil, 0, 0},
		{atEnd, atFreeze, atFirstChunk, nil, 0, 0},
		{atTarget, atFreeze, atLastChunk, nil, 0, 0},
		{atTarget, atEnd, atEnd, nil, 0, 0},
	} {
		t.Logf("%+v", tc)
		modelrig.Is(t, c.stores[0].Close(c.ctx), nil)
		c.Nodes[0].Shutdown()
		fresh := copycattest.StartCluster(t, 1)
		c.machines, c.Nodes = fresh, fresh.Nodes
		backup := c.splice(backups[tc.shardMap], backups[tc.source], backups[tc.destination])
		_, err := copycat.VerifyBackup(c.ctx, bytes.NewReader(backup), copycat.RestoreOptions{})
		modelrig.Equal(t, errors.Is(err, copycat.ErrBackupIncomplete), tc.want != nil)
		c.restoreGroups(backup, tc.want != nil)
		c.expectCommandsRead(entries, tc.want, tc.failing)
		modelrig.Is(t, c.open(0), nil)
		s := c.stores[0]
		page, err := s.List(c.ctx, Query{})
		modelrig.Is(t, err, tc.want)
		modelrig.Equal(t, len(page.Entries), len(entries)-tc.lost)
		for _, want := range entries {
			e, _, err := s.Get(c.ctx, want.Key, copycat.Linearizable)
			if err != nil {
				tc.failing--
				modelrig.Is(t, err, ErrInconsistent)
				modelrig.Is(t, modelrig.Err(s.Put(c.ctx, want.Key, "new")), ErrInconsistent)
				continue
			}
			modelrig.Equal(t, e, want)
			c.put(0, want.Key, "new")
		}
		modelrig.Equal(t, tc.failing, 0)
		modelrig.Is(t, s.Grow(c.ctx, 3), tc.want)
		modelrig.Is(t, modelrig.Err(s.Watch(c.ctx, "", "")), tc.want)
	}
}
