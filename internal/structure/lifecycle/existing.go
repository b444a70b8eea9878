package lifecycle

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault/quorum"
)

// RefuseCreation answers a caller who must not create a structure: with ErrExists, or with why it does not exist.
func (l *Service) RefuseCreation(ctx context.Context, s *id.Structure) error {
	if err := l.Node.CheckID(s); err != nil {
		return err
	}
	record, err := l.locate(ctx, *s)
	if err != nil {
		return err
	}
	return l.Node.Explain(&catalog.ExistsError{Record: record})
}

// locate fails unless the catalog confirms that the structure exists. Gossip is no evidence, because it goes on
// naming the holders of a deleted structure for a while.
func (l *Service) locate(ctx context.Context, s id.Structure) (catalog.Record, error) {
	var checks <-chan time.Time
	if quorum.IsRequired(ctx) {
		checks = time.Tick(maxHolderPause)
	}
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	located := make(chan error, 1)
	var record catalog.Record // set before located has its error
	go func() {
		var err error
		record, err = l.Catalog.Locate(ctx, s)
		located <- err
	}()
	for {
		select {
		case err := <-located:
			return record, l.Node.Explain(err)
		case <-checks:
			if st, _ := l.Host.GroupStatus(catalog.ID); st.QuorumLost {
				return catalog.Record{}, fmt.Errorf("structure %s: the catalog has %w", s, quorum.ErrLost)
			}
		}
	}
}
