package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
	"github.com/copycat-replication/copycat/wal"
)

// A group whose disks were rolled back to snapshots uses its indexes again, under the same incarnation. So an index
// does not prove that its log continues the archived one. A writer compares the last archived entry with the group's
// when it takes over, and after each failure to read the group.

// lastEntrySum returns a checksum of the last entry in a run, or zero if there is none. It does not depend on the
// entry's encoding, which can differ between replicas.
func lastEntrySum(entries []byte) uint64 {
	var last []byte
	for len(entries) >= 4 {
		end := min(4+uint64(binary.LittleEndian.Uint32(entries)), uint64(len(entries)))
		last, entries = entries[4:end], entries[end:]
	}
	e := new(raftpb.Entry)
	if len(last) == 0 || proto.Unmarshal(last, e) != nil {
		return 0
	}
	d := xxhash.NewWithSeed(e.GetTerm())
	_, _ = d.Write(e.GetData()) // it never fails
	return d.Sum64()
}

// entrySum returns the checksum of a replica's entry, or zero if a snapshot has replaced that entry.
func (w *writer) entrySum(ctx context.Context, node id.Node, group id.Group, index uint64) (uint64, error) {
	req := archiving.TailRequest{Group: group, After: index - 1, Until: index, MaxBytes: firstPage}
	page, err := ask(ctx, w.node.Archiving(), node, req, pageTimeout)
	if errors.Is(err, wal.ErrCompacted) {
		return 0, nil
	}
	return lastEntrySum(page.Entries), err
}

// nearestHolder returns a node whose replica has applied an index, and prefers this one.
func (w *writer) nearestHolder(holders []archiving.Holding, index uint64) (node id.Node) {
	for _, h := range holders {
		if h.Applied >= index && (node == id.Node{} || h.Node == w.node.Archiving().Peers.Self) {
			node = h.Node
		}
	}
	return node
}

// sumOfBase returns the checksum of a base's last entry, or zero if it cannot be read. The base is valid without it.
func (w *writer) sumOfBase(ctx context.Context, group id.Group, holders []archiving.Holding, index uint64) uint64 {
	if len(holders) == 0 || index == 0 {
		return 0
	}
	// The base is newer than the poll, and the leader is the most likely to have applied all of it.
	node := holders[max(slices.IndexFunc(holders, func(h archiving.Holding) bool { return h.Leads }), 0)].Node
	ctx, cancel := context.WithTimeout(ctx, firstTimeout)
	defer cancel()
	sum, _ := w.entrySum(ctx, node, group, index)
	return sum
}

// compare fails with wal.ErrCompacted if a node's replica has another entry at the end of the archived log.
func (c *collector) compare(ctx context.Context, t *track, node id.Node, archived head) error {
	if t.compared || archived.Sum == 0 {
		return nil
	}
	sum, err := c.entrySum(ctx, node, t.group, archived.Index)
	if err != nil {
		return err
	}
	if sum != 0 && sum != archived.Sum {
		c.node.Archiving().Log.Warn("a structure's log differs from the archived one, as after a rollback of its disks; it gets a new base", "structure", t.group.Structure)
		return wal.ErrCompacted
	}
	t.compared = true
	return nil
}

// compareIdle is compare for a group that seems unchanged. It does not wake the group.
func (c *collector) compareIdle(t *track, archived head) {
	node := c.nearestHolder(c.survey.Replicas[t.group], archived.Index) // a majority ends there
	ctx, cancel := context.WithTimeout(c.ctx, firstTimeout)
	defer cancel()
	err := c.compare(ctx, t, node, archived)
	t.broken = errors.Is(err, wal.ErrCompacted)
	t.current = err == nil
}
