//go:build system

package procrig

import (
	"context"
	"sync"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
)

type level3Answer struct {
	Contents specimen.Level3Contents
	Err      string
}

// level3Service reads a specimen.Level3. The action "write" first writes the last label.
func level3Service() Service {
	var (
		mu  sync.Mutex
		set *specimen.Level3
	)
	do := func(ctx context.Context, cc copycat.CopyCat, q specimenRequest, a *level3Answer) (err error) {
		if set == nil {
			if set, err = specimen.OpenLevel3(ctx, cc); err != nil {
				return err
			}
		}
		if q.Action == "write" {
			if err := set.Write(ctx, q.Labels[len(q.Labels)-1]); err != nil {
				return err
			}
		}
		a.Contents, err = set.Read(ctx, q.Labels)
		return err
	}
	return NewService("level 3", func(cc copycat.CopyCat, q specimenRequest) (a level3Answer) {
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
