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

type level2Answer struct {
	Contents specimen.Level2Contents
	Claims   []specimen.Claim
	Err      string
}

// level2Service is specimenService for a specimen.Level2.
func level2Service() Service {
	var (
		mu      sync.Mutex
		set     *specimen.Level2
		release func(context.Context) error
	)
	do := func(ctx context.Context, cc copycat.CopyCat, q specimenRequest, a *level2Answer) (err error) {
		if set == nil {
			if set, err = specimen.OpenLevel2(ctx, cc, time.Minute, 1); err != nil {
				return err
			}
		}
		switch q.Action {
		case "configure":
			return set.Configure(ctx)
		case "rotate":
			return set.Rotate()
		case "write":
			return set.Write(ctx, q.Labels[0])
		case "keep alive":
			return set.KeepAlive(ctx)
		case "hold":
			release, err = set.Hold(ctx)
			return err
		case "release":
			return release(ctx)
		case "drain":
			return set.Drain(ctx)
		case "read":
			var claimsErr error
			a.Contents, err = set.Read(ctx)
			a.Claims, claimsErr = set.Claims(ctx)
			return errors.Join(err, claimsErr)
		}
		return fmt.Errorf("unknown action %q", q.Action)
	}
	return NewService("level 2", func(cc copycat.CopyCat, q specimenRequest) (a level2Answer) {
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
