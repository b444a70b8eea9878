package lifecycle

import (
	"context"
	"errors"
	"io"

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
	if err = l.Adopt(ctx, export, s); errors.Is(err, raftgroup.ErrMalformedExport) {
		return fault.Config("the snapshot is shorter or longer than its stated size")
	}
	return err
}
