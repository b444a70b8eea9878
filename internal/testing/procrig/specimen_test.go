//go:build system

package procrig

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
)

// specimenRequest calls the method of specimen.Set that Action names, or "release" after "hold".
type specimenRequest struct {
	Action string
	Labels []string
}

type specimenAnswer struct {
	Contents specimen.Contents
	Leases   specimen.Leases
	Err      string
}

// specimenService opens the structures at its first call.
func specimenService() Service {
	var (
		mu      sync.Mutex
		set     *specimen.Set
		release func(context.Context) error
	)
	do := func(ctx context.Context, cc copycat.CopyCat, q specimenRequest, a *specimenAnswer) (err error) {
		if set == nil {
			if set, err = specimen.Open(ctx, cc, time.Minute); err != nil {
				return err
			}
		}
		switch q.Action {
		case "write":
			return set.Write(ctx, q.Labels[0])
		case "hold":
			release, err = set.Hold(ctx, q.Labels[0])
			return err
		case "release":
			return release(ctx)
		case "grow":
			return set.Grow(ctx)
		case "drain":
			return set.Drain(ctx, q.Labels)
		case "read":
			var leasesErr error
			a.Contents, err = set.Read(ctx)
			a.Leases, leasesErr = set.Leases(ctx)
			return errors.Join(err, leasesErr)
		}
		return fmt.Errorf("unknown action %q", q.Action)
	}
	return NewService("specimen", func(cc copycat.CopyCat, q specimenRequest) (a specimenAnswer) {
		mu.Lock()
		defer mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), callPatience*3/4)
		defer cancel()
		if err := do(ctx, cc, q, &a); err != nil {
			a.Err = err.Error()
		}
		return a
	})
}
