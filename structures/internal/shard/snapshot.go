package shard

import (
	"fmt"
	"slices"

	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

const snapshotChunkBytes = 1 << 20

// Capture implements base.Machine.
func (m *Machine) Capture() func(*base.Writer) {
	data, receipts, blobs := m.data.Capture(), m.receipts.capture(), append([][]byte{m.outbox.data}, m.staged...)
	header := &pb.Header{
		Progress: new(m.progress), Sequence: m.sequence, Receipts: uint64(m.receipts.len()), Timed: m.Timed(),
		Frozen: m.outbox.segment, Received: slices.Clone(m.received), Gaps: m.gaps.Encode(),
	}
	for _, blob := range m.staged {
		header.Staged = append(header.Staged, uint64(len(blob)))
	}
	return func(w *base.Writer) {
		w.Write(header)
		data(w)
		receipts(w)
		for _, blob := range blobs {
			for part := range slices.Chunk(blob, snapshotChunkBytes) {
				w.Write(&pb.Chunk{Data: part})
			}
		}
	}
}

// Restore implements base.Machine.
func (m *Machine) Restore(from *base.Reader) (func(), error) {
	var header pb.Header
	if err := from.Read(&header); err != nil {
		return nil, fmt.Errorf("read header: %w", err)
	}
	if header.Progress == nil || len(header.Received) != len(m.received) || len(header.Staged) != len(m.received) {
		return nil, fmt.Errorf("the snapshot is not one of shard %d of this store", m.index)
	}
	data := kvstate.NewMachine()
	install, err := data.Restore(from)
	if err != nil {
		return nil, err
	}
	install()
	data.Observe = m.observe
	next := state{sequence: header.Sequence, receipts: newReceipts(header.Timed), points: newPoints(), progress: *header.Progress, received: header.Received}
	if next.gaps, err = base.DecodeGaps(header.Gaps); err != nil {
		return nil, err
	}
	for key := range data.Entries.Ascend(kvstate.Span{}) {
		next.points.ReplaceOrInsert(placed{shardset.Point(key), key})
	}
	for r := range base.Records[pb.Receipt](from, "receipt", header.Receipts) {
		next.receipts.insert(*r)
	}
	if err := next.restoreSegments(from, &header); err != nil {
		return nil, fmt.Errorf("read moving keys: %w", err)
	}
	return func() { m.data, m.state = data, next }, nil
}

func (s *state) restoreSegments(from *base.Reader, header *pb.Header) error {
	blobs := make([][]byte, 1+len(header.Staged))
	for i, size := range append([]uint64{header.Frozen.GetBytes()}, header.Staged...) {
		for uint64(len(blobs[i])) < size {
			var chunk pb.Chunk
			if err := from.Read(&chunk); err != nil {
				return err
			}
			blobs[i] = append(blobs[i], chunk.Data...)
		}
	}
	var items pb.Items
	err := items.Unmarshal(blobs[0])
	s.outbox, s.staged = outbox{segment: header.Frozen, data: blobs[0], entries: items.Entries}, slices.Clone(blobs[1:])
	return err
}
