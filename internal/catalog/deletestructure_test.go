package catalog

import (
	"context"
	"errors"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// DeleteStructure deletes a structure in the steps that a node takes.
func (s *Service) DeleteStructure(ctx context.Context, structure id.Structure) error {
	rec, err := s.Locate(ctx, structure)
	switch {
	case errors.Is(err, api.ErrDeleted):
		return nil
	case err != nil:
		return err
	case len(rec.Nodes()) == 0:
		return ErrCatalogUnavailable // it was recovered, and does not list the structure yet
	}
	return s.DeleteRecord(ctx, rec)
}
