package lifecycle

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// CreateFromSnapshot implements copycat.CreateFromSnapshot.
func (l *Service) CreateFromSnapshot(ctx context.Context, s *id.Structure, snapshot io.Reader, size int64, change api.OptionsChange, ring *api.Keyring) error {
	if snapshot == nil || size < 0 {
		return fault.Config("a snapshot needs a reader and a size that is not negative")
	}
	opt, err := l.newOptions(*s, change)
	if err != nil {
		return err
	}
	export, err := l.Host.SnapshotExport(opt, io.LimitReader(snapshot, max(size, size+1)), size, ring)
	if err != nil {
		return err
	}
	ctx, cancel := l.Node.Within(ctx)
	defer cancel()
	if err := l.deleteUnused(ctx, *s); err != nil {
		return l.Node.Explain(err)
	}
	if err = l.Adopt(ctx, export, s); errors.Is(err, raftgroup.ErrMalformedExport) {
		return fault.Config("the snapshot is shorter or longer than its stated size")
	}
	return err
}

// unusedPatience bounds the question whether a structure is unused. It is longer than an election.
const unusedPatience = 5 * time.Second

// deleteUnused deletes a structure that has no base, as a first subscription leaves it if that fails.
// It leaves any other to Adopt's refusal, also one whose leader does not answer.
func (l *Service) deleteUnused(ctx context.Context, s id.Structure) error {
	asking, cancel := context.WithTimeout(ctx, unusedPatience)
	defer cancel()
	record, err := l.Catalog.Record(asking, s)
	exists := err == nil && record.Lives()
	if exists && l.Host.EndUnusedGroup(asking, s, record.Incarnation.Birth, record.Nodes()...) == nil {
		return l.Catalog.DeleteRecord(ctx, record)
	}
	return nil
}
