package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/backupfile"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// Up to prefetchCount structures of at most prefetchBytes are read at once, because a small one
	// costs round trips rather than bandwidth.
	prefetchCount = 16
	prefetchBytes = 256 << 10
	// maxBrokenExports bounds how often one structure's stream may break. Each time leaves dead bytes in the backup.
	maxBrokenExports = 4

	// lookupTimeout bounds a prefetch or a catalog lookup. It is longer than an election.
	lookupTimeout = 3 * time.Second

	exportPause, maxExportPause = 50 * time.Millisecond, time.Second
)

// copier copies structures into one backup.
type copier struct {
	node *node.Node
	opt  Options
	out  *backupfile.Writer
	info Info
}

func (b *copier) copyAll(ctx context.Context, records []catalog.Record) error {
	for some := range slices.Chunk(records, prefetchCount) {
		small := make([]*raftgroup.Export, len(some))
		var wg sync.WaitGroup
		for i, r := range some {
			wg.Go(func() { small[i] = b.prefetch(ctx, r) })
		}
		wg.Wait()
		for i, r := range some {
			var err error
			if small[i] != nil {
				err = b.write(r.Structure, small[i])
			} else {
				err = b.copy(ctx, r)
			}
			if errors.Is(err, raftgroup.ErrDeleted) && len(b.opt.Structures) == 0 {
				b.out.Deleted(r.Structure)
				b.info.Deleted = append(b.info.Deleted, r.Structure)
			} else if err != nil {
				return fmt.Errorf("structure %s: %w", r.Structure, err)
			}
		}
	}
	return b.out.Finish()
}

// prefetch reads a small structure into memory. It returns nil for a large one, or after any error.
func (b *copier) prefetch(ctx context.Context, r catalog.Record) *raftgroup.Export {
	ctx, cancel := context.WithTimeout(ctx, min(b.opt.QuorumTimeout, lookupTimeout))
	defer cancel()
	x, err := b.node.Host.Export(ctx, r.Group(), r.Nodes(), nil)
	if err != nil {
		return nil
	}
	defer func() { _ = x.Close() }() // it was only read
	if x.Info.Bytes > prefetchBytes {
		return nil
	}
	var data bytes.Buffer
	if _, err := io.CopyN(&data, x, prefetchBytes); err != io.EOF {
		return nil
	}
	return &raftgroup.Export{Reader: &data, Info: x.Info}
}

func (b *copier) write(s id.Structure, x *raftgroup.Export) error {
	err := b.out.Section(s, x.Info.Bytes, x)
	if err == nil {
		b.info.add(s, x.Info)
	}
	return err
}

// copy streams one structure, and starts over with another replica if the stream breaks.
func (b *copier) copy(ctx context.Context, r catalog.Record) error {
	for broken := []id.Node(nil); ; {
		source, err := b.copyOnce(ctx, r, broken)
		broken = append(broken, source)
		if err == nil || source.IsZero() || len(broken) == maxBrokenExports || b.out.Err() != nil || ctx.Err() != nil {
			return err
		}
		b.node.Log.Warn("backup of a structure starts over", "structure", r.Structure.String(), "peer", source.String(), "error", err)
	}
}

// copyOnce returns a zero source if no stream was opened.
func (b *copier) copyOnce(ctx context.Context, r catalog.Record, avoid []id.Node) (source id.Node, _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.AfterFunc(b.opt.QuorumTimeout, func() {
		cancel(fmt.Errorf("%w or no readable replica within %s", fault.ErrNoQuorum, b.opt.QuorumTimeout))
	})
	x, err := b.open(ctx, r, avoid)
	if timeout.Stop(); err != nil {
		return id.Node{}, err
	}
	defer func() { _ = x.Close() }() // it was only read
	return x.Source, b.write(r.Structure, x)
}

// open tries until ctx ends. It returns ErrDeleted only if the catalog confirms the deletion.
func (b *copier) open(ctx context.Context, r catalog.Record, avoid []id.Node) (*raftgroup.Export, error) {
	var last error
	for pause := exportPause; ctx.Err() == nil; pause = min(2*pause, maxExportPause) {
		x, err := b.node.Host.Export(ctx, r.Group(), r.Nodes(), avoid)
		if err == nil {
			return x, nil
		}
		if ctx.Err() == nil {
			last = err
		}
		lookup, done := context.WithTimeout(ctx, lookupTimeout)
		now, lookupErr := b.node.Catalog.Record(lookup, r.Structure)
		done()
		switch {
		case lookupErr == nil && now.Ends(r.Incarnation.Birth):
			return nil, raftgroup.ErrDeleted
		case errors.Is(err, raftgroup.ErrUpgradeRequired):
			return nil, err
		case lookupErr == nil && now.Incarnation.Birth == r.Incarnation.Birth:
			r = now
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
	return nil, errors.Join(context.Cause(ctx), last)
}
