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

// backUpSuperseded saves the superseded replicas of a running or stopped node.
func backUpSuperseded(ctx context.Context, t *task, selection operator.ShelfSelection, target backupTarget) error {
	if nodestatus.IsAddress(t.dir) || errors.Is(operator.CheckStopped(t.dir), vfs.ErrLocked) {
		plan, err := operator.PlanSuperseded.Call(ctx, t.dir, selection)
		if err != nil {
			return err
		}
		return saveShelf(ctx, t, plan, target, func(ctx context.Context) (io.ReadCloser, error) {
			return operator.BackupSuperseded.Open(ctx, t.dir, plan.Locals, nil)
		})
	}
	return operator.WithShelf(t.dir, func(shelf operator.Shelf) error {
		plan, err := shelf.Plan(ctx, selection)
		if err != nil {
			return err
		}
		return saveShelf(ctx, t, plan, target, func(ctx context.Context) (io.ReadCloser, error) {
			r, w := io.Pipe()
			written := make(chan struct{})
			go func() {
				defer close(written)
				_ = w.CloseWithError(shelf.Write(ctx, plan.Locals, w)) // always nil
			}()
			return producedStream{PipeReader: r, written: written}, nil
		})
	})
}

// saveShelf saves the stream that open returns, and says which replicas the plan has left out.
func saveShelf(ctx context.Context, t *task, plan operator.ShelfPlan, target backupTarget, open func(context.Context) (io.ReadCloser, error)) error {
	info, err := target.save(ctx, t, open)
	if err != nil {
		return err
	}
	if err := summarizeBackup(t.out, "backed up", info); err != nil {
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
