package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// absentNodeWait is how long a job waits for a node that gives no sign of a start. It covers a service manager
// that starts both at once, and yet a job beside a stopped node fails soon.
const absentNodeWait = 10 * time.Second

// onceStarted calls try, and repeats it for up to limit while the node is starting. It is for the commands that run
// unattended after a boot. ErrNotRunning means that the node has not served the request, so a repetition is safe.
func (t *task) onceStarted(ctx context.Context, limit time.Duration, try func() error) error {
	began := time.Now()
	for attempt := range pace.Every(ctx, restartPoll) {
		err := try()
		isMistyped := errors.Is(err, fs.ErrNotExist)
		if !errors.Is(err, nodestatus.ErrNotRunning) || isMistyped {
			return err
		}
		patience := min(limit, absentNodeWait)
		if errors.As(err, new(*nodestatus.StartingError)) {
			patience = limit
		}
		if time.Since(began) >= patience {
			return err
		}
		if attempt == 0 {
			_, _ = fmt.Fprintln(t.flags.Output(), "waiting for a node to start on", display.Printable(t.dir))
		}
	}
	return context.Cause(ctx)
}
