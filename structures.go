package copycat

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
)

// NewDataStructureID implements CopyCat.
func (n *node) NewDataStructureID() (*ID, error) {
	s, err := id.NewStructure(time.Now(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make data structure ID: %w", err)
	}
	return &s, nil
}

// AllocateNewDataStructure implements CopyCat.
func (n *node) AllocateNewDataStructure(opts ...AllocationOption) (*ID, error) {
	change, err := collect(opts)
	if err != nil {
		return nil, err
	}
	s, err := n.NewDataStructureID()
	if err != nil {
		return nil, err
	}
	return s, n.birth(context.Background(), *s, change) // the ID also with an error: nobody else knows it
}

// CreateDataStructure implements CopyCat.
func (n *node) CreateDataStructure(ctx context.Context, s *ID, opts ...AllocationOption) error {
	if err := n.named(s); err != nil {
		return err
	}
	change, err := collect(opts)
	if err != nil {
		return err
	}
	opt, err := n.newOptions(*s, change)
	if err != nil {
		return err
	}
	ctx, cancel := n.within(ctx)
	defer cancel()
	record, err := n.catalog.Load().Create(ctx, *s, opt, n.picker(*s, opt))
	if err != nil {
		return n.explain(n.explainPlacement(err, opt))
	}
	// It is created, also if this node has begun to go meanwhile, and takes no replica.
	if err := n.joinCreated(*s, opt, record.Nodes()...); !errors.Is(err, ErrLeaving) && !errors.Is(err, ErrClosed) {
		return n.explain(err)
	}
	return nil
}

// AlterDataStructure implements CopyCat.
func (n *node) AlterDataStructure(ctx context.Context, s *ID, opts ...AllocationOption) error {
	if err := n.named(s); err != nil {
		return err
	}
	change, err := collect(opts)
	if err != nil {
		return err
	}
	ctx, cancel := n.within(ctx)
	defer cancel()
	var hints []id.Node
	for pause := alterPause; ; pause = min(2*pause, alterAttempt) {
		// Gossip's hints may be old: after a while the catalog is asked too.
		attempt, done := context.WithTimeout(ctx, alterAttempt)
		_, err = n.host.Load().Alter(attempt, *s, n.respell(change), hints...)
		done()
		if err == nil || errors.Is(err, ErrInvalidOptions) {
			return n.explain(err)
		}
		if gone := errors.Is(err, ErrDeleted); ctx.Err() != nil {
			if gone {
				err = fmt.Errorf("structure %s: %w: a node says that it was deleted, and the catalog has not confirmed it", s, ctx.Err())
			}
			return n.explain(err)
		}
		// That a replica has ended, or that a holder of the catalog knows of no
		// life, may be behind a new creation: a commit of the catalog tells.
		lookup, done := context.WithTimeout(ctx, alterAttempt)
		rec, lerr := n.catalog.Load().Confirm(lookup, *s)
		done()
		switch {
		case errors.Is(lerr, ErrUnknownStructure), errors.Is(lerr, ErrDeleted), errors.Is(lerr, ErrClosed):
			return n.explain(lerr)
		case lerr == nil:
			hints = rec.Nodes()
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// alterPause is the first pause between two attempts: what was created anew is
// led within an election.
const alterPause = 100 * time.Millisecond

// alterAttempt is how long a group's leader is looked for before the catalog is
// asked where the group is: longer than an election.
const alterAttempt = 3 * time.Second

// DeleteDataStructure implements CopyCat.
func (n *node) DeleteDataStructure(ctx context.Context, s *ID) error {
	if err := n.named(s); err != nil {
		return err
	}
	ctx, cancel := n.within(ctx)
	defer cancel()
	return n.explain(n.catalog.Load().DeleteStructure(ctx, *s))
}

// DataStructure is what the catalog knows of a data structure.
type DataStructure struct {
	ID          ID
	Incarnation id.Incarnation
	Options     Options
	// Replicas are the NodeIDs where replicas are, as far as the structure's
	// leader has told the catalog: a hint, and up to 32 of them.
	Replicas []string
}

// DataStructures implements CopyCat.
func (n *node) DataStructures(ctx context.Context) ([]DataStructure, error) {
	if n.ctx.Err() != nil {
		return nil, fmt.Errorf("list data structures: %w", ErrClosed)
	}
	ctx, cancel := n.within(ctx)
	defer cancel()
	records, err := n.catalog.Load().List(ctx)
	if err != nil {
		return nil, n.explain(err)
	}
	out := make([]DataStructure, 0, len(records))
	for _, r := range records {
		d := DataStructure{ID: r.Structure, Incarnation: r.Incarnation, Options: publicOptions(r.Options)}
		where := r.Hint
		if len(where) == 0 {
			where = r.Members
		}
		d.Replicas = nodeNames(where)
		out = append(out, d)
	}
	return out, nil
}

// named refuses what is no data structure of a user's.
func (n *node) named(s *ID) error {
	switch {
	case s == nil || s.IsZero():
		return fmt.Errorf("%w: the ID is nil, or zero", ErrMalformedID)
	case *s == catalog.ID:
		return fmt.Errorf("%w: %s is CopyCat's own catalog", ErrMalformedID, s)
	case n.ctx.Err() != nil:
		return fmt.Errorf("structure %s: %w", s, ErrClosed)
	}
	return nil
}

// within bounds a caller's context by the node's life, with ErrClosed as the cause.
func (n *node) within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(causeless{ctx})
	stop := context.AfterFunc(n.ctx, func() { cancel(ErrClosed) })
	return ctx, func() { stop(); cancel(nil) }
}

// causeless hides the cause of a caller's context, which is one of its values. Under an errgroup that is the
// error of another call: wrapped, it would pass for this one's.
type causeless struct{ context.Context }

func (causeless) Value(any) any { return nil }

// explain adds to an error what is behind it on this node: that it has ended, or that
// it cannot write, so that its replica of the catalog stands still.
func (n *node) explain(err error) error {
	if err == nil || errors.Is(err, ErrClosed) {
		return err
	}
	if n.ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ErrClosed, err)
	}
	if disk := n.wal.Health(); disk != nil && errors.Is(err, ErrCatalogUnavailable) {
		return fmt.Errorf("%w; on this node: %w", err, disk)
	}
	return err
}
