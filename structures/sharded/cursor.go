package sharded

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"

	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/shard"
)

// Cursor is a position in a store's events, as opaque URL-safe text. It is valid on every server and after
// shards are added. The empty cursor means the present.
type Cursor string

// A cursor encodes a checksum, which also covers the store's identity, and a uvarint for each shard.
const checksumBytes = 4

func cursorChecksum(store uint64, body []byte) uint32 {
	return uint32(base.Hash("cursor", body, store))
}

func newCursor(store uint64, sequences []uint64) Cursor {
	data := make([]byte, checksumBytes, 128)
	for _, sequence := range sequences {
		data = binary.AppendUvarint(data, sequence)
	}
	binary.BigEndian.PutUint32(data, cursorChecksum(store, data[checksumBytes:]))
	return Cursor(base64.RawURLEncoding.EncodeToString(data))
}

func (c Cursor) parse(store uint64) (sequences []uint64, err error) {
	data, err := base64.RawURLEncoding.DecodeString(string(c))
	if err != nil || len(data) <= checksumBytes || binary.BigEndian.Uint32(data) != cursorChecksum(store, data[checksumBytes:]) {
		return nil, fmt.Errorf("%w: it is corrupt or comes from another store", ErrBadCursor)
	}
	for data = data[checksumBytes:]; len(data) > 0; {
		sequence, n := binary.Uvarint(data)
		if n <= 0 {
			return nil, ErrBadCursor
		}
		sequences, data = append(sequences, sequence), data[n:]
	}
	return sequences, nil
}

// resolve returns the sequence numbers to watch from, after checking that the shards retain what follows.
func (c Cursor) resolve(ctx context.Context, rt *router, continues bool) (sequences []uint64, err error) {
	if c != "" {
		if sequences, err = c.parse(rt.host.member.identityIn(rt.shardMap.Current())); err != nil {
			return nil, err
		}
	}
	heads, err := readHeads(ctx, rt)
	if err != nil {
		return nil, err
	}
	if len(sequences) > len(heads) {
		return nil, fmt.Errorf("%w: it covers %d shards, and the store has %d", ErrBadCursor, len(sequences), len(heads))
	}
	sequences = append(sequences, make([]uint64, len(heads)-len(sequences))...)
	for i, h := range heads {
		switch {
		case c == "":
			sequences[i] = h.GetSequence()
		case sequences[i] > h.GetSequence():
			return nil, fmt.Errorf("%w: it is ahead of shard %d", ErrBadCursor, i)
		case !continues && !shard.Retains(h, sequences[i]):
			return nil, fmt.Errorf("shard %d: %w", i, errBeyondHistory)
		}
	}
	return sequences, nil
}

// readHeads reads the destinations of moves before their sources. In the other order, a watch could start
// before a key's event at the source and yet after its later event at the destination.
func readHeads(ctx context.Context, rt *router) (heads []*pb.Head, err error) {
	settled := rt.settled()
	for n := settled; len(heads) < int(n); {
		heads = make([]*pb.Head, n)
		for index := n - 1; index >= settled; index-- {
			resp, err := rt.ask(ctx, &pb.Request{Type: pb.Request_HEAD, Shard: index})
			if err != nil {
				return nil, err
			}
			heads[index] = resp.Head
		}
		sources, err := askHeads(ctx, rt, settled)
		if err != nil {
			return nil, err
		}
		copy(heads, sources)
		for _, h := range heads {
			n = max(n, min(h.GetShards(), MaxShards))
		}
	}
	return heads, nil
}
