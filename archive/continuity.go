package archive

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/wal"
)

// A group whose disks were rolled back to snapshots uses its indexes and terms again, under the same incarnation. So
// neither proves that its log continues the archived one. A writer compares the end of the archived log with the
// group's log when it takes over, and after each failure to read the group. If they differ, or the group has
// compacted those entries, the structure gets a new base.

// errDiverged has the same consequences as a compacted log, and the nodes always warn of it.
var errDiverged = fmt.Errorf("its log differs from the archived one: %w", wal.ErrCompacted)

// fingerprint identifies a history by the end of its log. It covers the last entry with data, which holds its leader's
// time, and the empty entries after it. An empty entry alone is the same in every history that has such an election.
type fingerprint struct {
	SumFrom uint64 `json:",omitempty"` // the first index that it covers, or zero if there is no fingerprint
	Sum     uint64 `json:",omitempty"`
}

// add extends the fingerprint by the complete records at the start of a log. It returns their number, which is at most
// limit, and the rest. The result does not depend on the entries' encoding, which can differ between replicas.
func (f *fingerprint) add(log []byte, limit uint64) (count uint64, rest []byte) {
	var records [][]byte
	for len(log) >= 4 && uint64(len(records)) < limit {
		end := 4 + uint64(binary.LittleEndian.Uint32(log))
		if end > uint64(len(log)) {
			break
		}
		records = append(records, log[4:end])
		log = log[end:]
	}
	var covered []*raftpb.Entry // the last one first
	for _, record := range slices.Backward(records) {
		e := new(raftpb.Entry)
		_ = proto.Unmarshal(record, e) // a malformed entry matches no replica's
		covered = append(covered, e)
		if len(e.GetData()) > 0 {
			*f = fingerprint{}
			break
		}
	}
	for _, e := range slices.Backward(covered) {
		if f.SumFrom == 0 {
			f.SumFrom = e.GetIndex()
		}
		d := xxhash.NewWithSeed(f.Sum ^ e.GetTerm())
		_, _ = d.Write(e.GetData()) // it never fails
		f.Sum = d.Sum64()
	}
	return uint64(len(records)), log
}

// fingerprinter takes the fingerprint of an export, whose body is written to it.
type fingerprinter struct {
	fingerprint
	left    uint64 // the entries that are still to come before the snapshot
	pending []byte // the start of the next one
}

func (f *fingerprinter) Write(p []byte) (int, error) {
	if f.left > 0 {
		count, rest := f.add(append(f.pending, p...), f.left)
		f.left -= count
		f.pending = rest
	}
	return len(p), nil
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

// compare fails with errDiverged if a node's replica has other entries at the end of the archived log, and with
// wal.ErrCompacted if it has lost them. ed47a612 has recorded no fingerprints, so its logs are continued unchecked.
func (c *collector) compare(ctx context.Context, t *track, node id.Node, archived head) error {
	if !t.compared && archived.SumFrom != 0 {
		var found fingerprint
		req := archiving.TailRequest{Group: t.group, After: archived.SumFrom - 1, Until: archived.Index, MaxBytes: firstPage}
		for req.After < req.Until {
			page, err := ask(ctx, c.node.Archiving(), node, req, pageTimeout)
			if err != nil {
				return err
			}
			if page.Last <= req.After {
				return raftgroup.ErrMalformedExport
			}
			found.add(page.Entries, page.Last-req.After)
			req.After = page.Last
		}
		if found != archived.fingerprint {
			return errDiverged
		}
	}
	t.compared = true
	t.suspect = false
	return nil
}

// compareIdle is compare for a group that seems unchanged. It does not wake the group.
func (c *collector) compareIdle(t *track, archived head) {
	node := c.nearestHolder(c.survey.Replicas[t.group], archived.Index) // a majority ends there
	ctx, cancel := context.WithTimeout(c.ctx, firstTimeout)
	defer cancel()
	c.noteOutcome(t, c.compare(ctx, t, node, archived))
}

// noteOutcome records how an attempt to read a group has ended, and has the nodes warn of a rollback. A log that was
// compacted during an outage of the store is no sign of one, unless the nodes have restarted meanwhile.
func (c *collector) noteOutcome(t *track, err error) {
	t.current = err == nil
	t.compared = t.compared && err == nil
	if !errors.Is(err, wal.ErrCompacted) {
		return
	}
	warn := func(format string) {
		c.node.Archiving().Notify(archiving.CauseRollback, fmt.Sprintf(format, t.group.Structure))
	}
	switch {
	case errors.Is(err, errDiverged):
		warn("structure %s lacks changes that were archived, as after a rollback of the disks; it is archived in full again")
	case t.suspect:
		warn("since the nodes' restart, structure %s has compacted the log that could rule out a rollback of the disks; it is archived in full again")
	}
	t.broken = true
	t.suspect = false
}
