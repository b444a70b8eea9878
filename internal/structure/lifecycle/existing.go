package lifecycle

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/catalog"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault/quorum"
)

// MustExist fails unless this node has a replica of the structure or the catalog confirms that it exists.
// Gossip is no evidence, because it goes on naming the holders of a deleted structure for a while.
func (l *Service) MustExist(ctx context.Context, s *id.Structure) error {
	if err := l.Node.CheckID(s); err != nil {
		return err
	}
	if _, here := l.Host.Group(*s); here {
		return nil
	}
	var checks <-chan time.Time
	if quorum.IsRequired(ctx) {
		checks = time.Tick(maxHolderPause)
	}
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	located := make(chan error, 1)
	go func() {
		_, err := l.Catalog.Locate(ctx, *s)
		located <- err
	}()
	for {
		select {
		case err := <-located:
			return l.Node.Explain(err)
		case <-checks:
			if st, _ := l.Host.GroupStatus(catalog.ID); st.QuorumLost {
				return fmt.Errorf("structure %s: the catalog has %w", s, quorum.ErrLost)
			}
		}
	}
}

// AwaitRedundant waits until a structure could lose any one of its nodes.
func (l *Service) AwaitRedundant(ctx context.Context, s id.Structure) error {
	if err := l.Node.CheckID(&s); err != nil {
		return err
	}
	ctx, cancel := l.Node.Within(ctx)
	defer cancel()
	record, err := l.Catalog.Locate(ctx, s)
	if err == nil {
		err = l.Host.AwaitOthersHealthy(ctx, []id.Group{record.Group()})
	}
	return l.Node.Explain(err)
}
