package shardset

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Kind says what a group is to a sharded store.
type Kind int

// The kinds.
const (
	KindEmpty Kind = iota // has no state yet, so it may become any of the others
	KindOther
	KindMap
	KindShard
)

// Group summarizes the export of one Raft group.
type Group struct {
	ID    id.Structure
	Birth uint64 // in the catalog; zero in a backup
	Info  api.ExportInfo
	Kind  Kind
	Map   Map
	shard shard
}

// Map summarizes a shard map.
type Map struct {
	// Name is what the names of the shards start with. It is empty if no server has recorded it.
	Name                     string
	Initial, Settled, Target uint32

	key          string // of an encrypted store
	version      uint64
	inconsistent bool // it was restored from an incomplete backup
}

// Encrypted reports whether the store's shards are. Their moves are then unknown to a scan.
func (m Map) Encrypted() bool { return m.key != "" }

// Keys returns the key that an encrypted store's map checks.
func (m Map) Keys() []api.KeyID {
	key, err := crypt.DecodeKey([]byte(m.key))
	if err != nil {
		return nil
	}
	return []api.KeyID{key.ID}
}

// Listed returns the number of shards that the map has assigned to servers.
func (m Map) Listed() uint32 { return min(m.Settled+1, m.Target) }

// shard summarizes a shard's moves. The numbers only grow, so the log can be read before the snapshot, as
// an export requires, and in constant memory.
type shard struct {
	released pb.Progress       // as far as it has dropped keys, or further
	added    uint32            // its index, unless the store was created with it
	received map[uint32]uint64 // by source, the point below which keys have arrived
	point    *uint64           // of any key that was written to it
}

// Depth says how much Scan must find out.
type Depth int

// The depths.
const (
	// DepthKind guesses the kind from the first command. Only KindEmpty and KindOther are certain.
	DepthKind Depth = iota
	// DepthMap also summarizes a shard map.
	DepthMap
	// DepthAll also summarizes a shard.
	DepthAll
)

var errScanned = errors.New("the scan has what it needs")

// Scan reads as much of an export as it needs to summarize it.
func Scan(from io.Reader, s id.Structure, depth Depth) (*Group, error) {
	g := &Group{ID: s}
	enough := func() bool {
		return g.Kind == KindOther || depth == DepthKind || depth == DepthMap && g.Kind == KindShard
	}
	var err error
	g.Info, err = raftgroup.ScanExport(from, func(change []byte) error {
		kind := kindOf(change)
		if g.Kind = cmp.Or(g.Kind, kind); enough() {
			return errScanned
		}
		if kind == g.Kind {
			g.readCommand(change[envelopeBytes:])
		}
		return nil
	}, func(state io.Reader, final bool) error {
		records := bufio.NewReader(state)
		envelope := make([]byte, envelopeBytes)
		n, _ := io.ReadFull(records, envelope) // ScanExport reports a broken stream
		if g.Kind = kindOf(envelope[:n]); !enough() {
			g.readSnapshot(records, envelope[envelopeBytes-1])
		}
		if final || enough() {
			return errScanned
		}
		return nil
	})
	if err == errScanned {
		err = nil
	}
	if g.Info.Encrypted {
		if g.Kind = KindOther; g.Info.EncryptedKind == "shard" {
			g.Kind = KindShard
		}
	}
	return g, err
}

func kindOf(data []byte) Kind {
	switch {
	case len(data) < envelopeBytes:
	case bytes.HasPrefix(data, []byte(shardMapMagic)):
		return KindMap
	case bytes.HasPrefix(data, []byte(shardMagic)):
		return KindShard
	}
	return KindOther
}

// readCommand skips a malformed command, as the state machines do.
func (g *Group) readCommand(data []byte) {
	if g.Kind == KindMap {
		if m := new(pb.Map); m.Unmarshal(data) == nil {
			g.readMap(m, false)
		}
		return
	}
	var cmd pb.Command
	switch err := cmd.Unmarshal(data); {
	case err != nil:
	case len(cmd.Write.GetWrites()) > 0:
		g.shard.sample(cmd.Write.Writes[0].Key)
	case cmd.Release != nil:
		g.shard.release(cmd.Release, 1) // it names the segment's start, and the end is somewhere above
	case cmd.Chunk.GetSegment() != nil:
		if c := cmd.Chunk; c.Offset+uint64(len(c.Data)) >= c.Segment.Bytes {
			g.shard.receive(min(c.Segment.Source, MaxShards), c.Segment.End)
		}
	default:
		g.shard.release(cmp.Or(cmd.Freeze.GetFrom(), cmd.Skip), 0)
	}
}

// readSnapshot reads the headers, and at most the records up to the first key.
func (g *Group) readSnapshot(records *bufio.Reader, version byte) {
	if g.Kind == KindMap {
		if m := new(pb.Map); readRecord(records, m) {
			g.readMap(m, true)
		}
		return
	}
	var header pb.Header
	if !readRecord(records, &header) {
		return
	}
	g.shard.release(header.Progress, 0)
	for _, point := range header.Received[:min(len(header.Received), MaxShards-1-int(g.shard.added))] {
		g.shard.receive(g.shard.added, point)
		g.shard.added++
	}
	var kv kvpb.Header
	if version > 1 || !readRecord(records, &kv) { // from version 2 on, its map has a name
		return
	}
	if entry := new(kvpb.Entry); kv.Entries > 0 && readRecord(records, entry) {
		g.shard.sample(entry.Key)
	}
	for range kv.Events {
		var event kvpb.Event
		if g.shard.point != nil || !readRecord(records, &event) {
			return
		}
		g.shard.sample(event.Key)
	}
}

// readMap takes the newest map. A command is a whole map, with the version that it replaces. One that lost
// a race is still right about the settled shards.
func (g *Group) readMap(m *pb.Map, snapshot bool) {
	if m.Name == Alias(g.ID) || g.Map.Name == "" && id.NamedStructure(m.Name) == g.ID {
		g.Map.Name = m.Name
	}
	version := m.Version
	if !snapshot {
		version++
	}
	if version > g.Map.version || snapshot && version == g.Map.version {
		g.Map = Map{
			Name: g.Map.Name, Initial: min(m.Initial, MaxShards), Settled: min(m.Settled, MaxShards), Target: min(m.Target, MaxShards),
			key: string(m.Key), version: version, inconsistent: len(m.Inconsistent) > 0,
		}
	}
}

func (s *shard) sample(key []byte) {
	if s.point == nil && len(key) > 0 {
		s.point = new(Point(string(key)))
	}
}

func (s *shard) release(at *pb.Progress, beyond uint64) {
	if p := (pb.Progress{Layout: min(at.GetLayout(), MaxShards), Point: at.GetPoint() + beyond}); s.released.Before(p) {
		s.released = p
	}
}

// reach returns the number of shards that may hold the keys which the shard has dropped.
func (s *shard) reach() uint32 {
	return min(s.released.Layout+uint32(min(s.released.Point, 1)), MaxShards)
}

func (s *shard) receive(source uint32, point uint64) {
	if s.received == nil {
		s.received = map[uint32]uint64{}
	}
	s.received[source] = max(s.received[source], point)
}

// filled reports whether the shard has received everything from the first n shards.
func (s *shard) filled(n uint32) bool {
	for source := range n {
		if s.received[source] < EndPoint {
			return false
		}
	}
	return true
}
