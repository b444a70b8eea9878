package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/structure/backupfile"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// Several structures of at most prefetchBytes are read at once, because a small one costs round trips
	// rather than bandwidth.
	prefetchBytes = 256 << 10
	// maxBrokenExports bounds how often one structure's stream may break. Each time leaves dead bytes in the backup.
	maxBrokenExports = 4
)

// errUnreadable means that a whole section was written, which a restore would refuse.
var errUnreadable = errors.New("its copy cannot be read")

// copier copies structures into one backup.
type copier struct {
	node    Node
	opt     Options
	out     *backupfile.Writer
	info    Info
	pending map[id.Structure]catalog.Record // counted in the header, and not copied yet
	groups  []*shardset.Group               // the copies, except those of KindOther
}

func newCopier(n Node, opt Options, records []catalog.Record, out *backupfile.Writer, info Info) *copier {
	n.Groups = n.Groups.WithPatience(opt.QuorumTimeout)
	b := &copier{node: n, opt: opt, out: out, info: info, pending: make(map[id.Structure]catalog.Record, len(records))}
	for _, r := range records {
		b.pending[r.Structure] = r
	}
	return b
}

// copyAll copies ordinary structures first, then each store, and then what no store has claimed.
func (b *copier) copyAll(ctx context.Context, records []catalog.Record) error {
	later := map[shardset.Kind][]catalog.Record{}
	err := b.copyEach(ctx, records, func(r catalog.Record, kind shardset.Kind) bool {
		if kind != shardset.KindOther {
			later[kind] = append(later[kind], r)
		}
		return kind == shardset.KindOther
	})
	if err != nil {
		return err
	}
	for _, r := range later[shardset.KindMap] {
		if err := b.copyStore(ctx, r); err != nil {
			return err
		}
	}
	// The shards of a store without a name were created in the order of their indexes, as far as that matters.
	shards := b.stillPending(later[shardset.KindShard])
	slices.SortFunc(shards, func(x, y catalog.Record) int { return cmp.Compare(x.Incarnation.Birth, y.Incarnation.Birth) })
	for _, r := range shards {
		if _, err := b.copy(ctx, r, nil); err != nil {
			return err
		}
	}
	if err := b.copyEach(ctx, b.stillPending(later[shardset.KindEmpty]), func(catalog.Record, shardset.Kind) bool { return true }); err != nil {
		return err
	}
	for _, s := range shardset.Resolve(b.groups, b.opt.Names) {
		if err := s.Check(); err != nil && !b.opt.AllowIncomplete {
			return err
		}
	}
	return b.out.Finish()
}

func (b *copier) stillPending(records []catalog.Record) []catalog.Record {
	return slices.DeleteFunc(records, func(r catalog.Record) bool { return !b.pending[r.Structure].Lives() })
}

// copyEach copies the records that now accepts. Their copies are taken in no particular order.
func (b *copier) copyEach(ctx context.Context, records []catalog.Record, now func(catalog.Record, shardset.Kind) bool) error {
	for some := range slices.Chunk(records, shardset.Parallel) {
		groups, small := make([]*shardset.Group, len(some)), make([]*raftgroup.Export, len(some))
		var wg sync.WaitGroup
		for i, r := range some {
			wg.Go(func() { groups[i], small[i] = b.prefetch(ctx, r) })
		}
		wg.Wait()
		for i, r := range some {
			var err error
			if groups[i] == nil {
				groups[i], err = b.node.Groups.Scan(ctx, r, shardset.DepthKind)
			}
			if err != nil {
				err = b.failed(ctx, r, err)
			} else if now(r, groups[i].Kind) {
				_, err = b.copy(ctx, r, small[i])
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// copyStore copies a shard map, and then its shards strictly in order, including those added meanwhile.
func (b *copier) copyStore(ctx context.Context, r catalog.Record) error {
	m, err := b.copy(ctx, r, nil)
	if m == nil || m.Kind != shardset.KindMap {
		return err
	}
	s := shardset.NewStore(m, b.opt.Names)
	for i := uint32(0); s.Name != "" && i < shardset.MaxShards; i++ {
		needed, err := b.needs(ctx, r, s, i)
		if err != nil || !needed && i >= s.Map.Listed() {
			return err
		}
		shard := shardset.ShardID(s.Name, i)
		r, planned := b.pending[shard]
		if !planned {
			if !needed || slices.Contains(b.opt.Exclude, shard) || b.opt.AllowIncomplete && len(b.opt.Structures) > 0 {
				continue
			}
			lookup, done := context.WithTimeout(ctx, b.opt.QuorumTimeout)
			r, err = b.node.Catalog.Locate(lookup, shard)
			if done(); errors.Is(err, api.ErrDeleted) || errors.Is(err, catalog.ErrUnknown) {
				continue // the final check reports it
			} else if err != nil {
				return s.Wrap(err)
			}
			b.out.Extra()
		}
		if s.Shards[i], err = b.copy(ctx, r, nil); err != nil {
			return s.Wrap(err)
		}
	}
	return nil
}

// needs reports whether keys may have moved to a shard from those copied before it. Encrypted shards do not
// tell, but the map lists a shard before anything moves there.
func (b *copier) needs(ctx context.Context, shardMap catalog.Record, s *shardset.Store, index uint32) (bool, error) {
	if !s.Map.Encrypted() || index < s.Map.Listed() {
		return s.Map.Encrypted() || index < s.Needed(), nil
	}
	now, err := b.node.Groups.Scan(ctx, shardMap, shardset.DepthMap)
	if errors.Is(err, api.ErrDeleted) {
		return false, nil
	} else if err != nil {
		return false, s.Wrap(err)
	}
	return index < now.Map.Listed(), nil
}

// prefetch finds a structure's kind, and reads it into memory if it is small. After an error it returns nil.
func (b *copier) prefetch(ctx context.Context, r catalog.Record) (*shardset.Group, *raftgroup.Export) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := time.AfterFunc(min(b.opt.QuorumTimeout, shardset.LookupTimeout), cancel)
	defer timeout.Stop()
	x, err := b.node.Host.Export(ctx, r.Group(), r.Nodes(), nil)
	if err != nil {
		return nil, nil
	}
	defer func() { _ = x.Close() }()                                 // it was only read
	timeout.Reset(shardset.LookupTimeout + x.Info.Options.ReadDelay) // the body waits for the delay
	var data bytes.Buffer
	var small *raftgroup.Export
	if x.Info.Bytes <= prefetchBytes {
		if _, err = io.CopyN(&data, x, prefetchBytes); err == io.EOF {
			small = &raftgroup.Export{Reader: &data, Info: x.Info}
		} else if err != nil {
			return nil, nil
		}
	}
	g, err := shardset.Scan(io.MultiReader(bytes.NewReader(data.Bytes()), x), r.Structure, shardset.DepthKind)
	if err != nil {
		return nil, nil
	}
	return g, small
}

// copy writes one group, from small unless that is nil. It returns a nil summary if the group was deleted.
func (b *copier) copy(ctx context.Context, r catalog.Record, small *raftgroup.Export) (g *shardset.Group, err error) {
	r.Label = r.Label.Or(b.node.Names.Label(r.Structure))
	if small != nil {
		g, err = b.write(r, small)
	} else {
		g, err = b.stream(ctx, r)
	}
	if err != nil {
		return nil, b.failed(ctx, r, fmt.Errorf("structure %s: %w", r.Structure, err))
	}
	delete(b.pending, r.Structure)
	b.info.add(r.Structure, r.Label, g.Info)
	if g.Kind != shardset.KindOther {
		b.groups = append(b.groups, g)
	}
	return g, nil
}

func (b *copier) write(r catalog.Record, x *raftgroup.Export) (*shardset.Group, error) {
	complete := false
	labeled, err := WithLabel(x, r.Label, b.node.Final)
	if err != nil {
		return nil, err
	}
	g, err := scanning(labeled, r.Structure, func(from io.Reader) error {
		err := b.out.Section(r.Structure, x.Info.Bytes, from)
		complete = err == nil
		return err
	})
	if complete && err != nil {
		return nil, fmt.Errorf("%w: %w", errUnreadable, err)
	}
	return g, err
}

// stream starts over with another replica if the stream breaks.
func (b *copier) stream(ctx context.Context, r catalog.Record) (*shardset.Group, error) {
	for broken := []id.Node(nil); ; {
		x, err := b.node.Groups.WithSmallestExports().Export(ctx, r, broken)
		if errors.Is(err, fault.ErrNoQuorum) && !errors.Is(err, api.ErrNotLeader) { // the time may have gone to a skipped snapshot
			x, err = b.node.Groups.Export(ctx, r, broken)
		}
		if err != nil {
			return nil, err
		}
		g, err := b.write(r, x)
		_ = x.Close() // it was only read
		broken = append(broken, x.Source)
		if err == nil || errors.Is(err, errUnreadable) || len(broken) == maxBrokenExports || b.out.Err() != nil || ctx.Err() != nil {
			return g, err
		}
		b.node.Log.Warn("backup of a structure starts over", "structure", r.Structure.String(), "peer", x.Source.String(), "error", err)
	}
}
