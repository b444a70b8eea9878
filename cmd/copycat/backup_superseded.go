package main

import (
	"context"
	"errors"
	"io"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// backUpSuperseded saves the superseded replicas of a running or stopped node, and says which ones it has left out.
func backUpSuperseded(ctx context.Context, t *task, selection operator.ShelfSelection, target backupTarget) error {
	var plan operator.ShelfPlan
	var err error
	if nodestatus.IsAddress(t.dir) || errors.Is(operator.CheckStopped(t.dir), vfs.ErrLocked) {
		plan, err = saveRunningShelf(ctx, t, selection, target)
	} else {
		err = operator.WithShelf(t.dir, func(shelf operator.Shelf) (err error) {
			plan, err = saveStoppedShelf(ctx, t, shelf, selection, target)
			return err
		})
	}
	if err != nil {
		return err
	}
	var out display.Printer
	for _, text := range plan.LeftOut {
		out.Line("not included: %s", display.Printable(text))
	}
	out.Line("these are superseded replicas; to open one beside the live structure, run: copycat restore -structure NAME -as NEW FILE DIR")
	_, err = io.WriteString(t.out, out.String())
	return err
}

func saveRunningShelf(ctx context.Context, t *task, selection operator.ShelfSelection, target backupTarget) (operator.ShelfPlan, error) {
	plan, err := operator.PlanSuperseded.Call(ctx, t.dir, selection)
	if err != nil {
		return plan, err
	}
	info, err := target.save(ctx, t, func(ctx context.Context) (io.ReadCloser, error) {
		return operator.BackupSuperseded.Open(ctx, t.dir, plan.Locals, nil)
	})
	if err != nil {
		return plan, err
	}
	return plan, summarizeBackup(t.out, "backed up", info)
}

func saveStoppedShelf(ctx context.Context, t *task, shelf operator.Shelf, selection operator.ShelfSelection, target backupTarget) (operator.ShelfPlan, error) {
	plan, err := shelf.Plan(ctx, selection)
	if err != nil {
		return plan, err
	}
	info, err := target.save(ctx, t, func(ctx context.Context) (io.ReadCloser, error) {
		r, w := io.Pipe()
		written := make(chan struct{})
		go func() {
			defer close(written)
			_ = w.CloseWithError(shelf.Write(ctx, plan.Locals, w)) // always nil
		}()
		return producedStream{PipeReader: r, written: written}, nil
	})
	if err != nil {
		return plan, err
	}
	return plan, summarizeBackup(t.out, "backed up", info)
}

// producedStream is a pipe whose Close waits for the goroutine that writes it.
type producedStream struct {
	*io.PipeReader
	written <-chan struct{}
}

func (s producedStream) Close() error {
	err := s.PipeReader.Close()
	<-s.written
	return err
}
