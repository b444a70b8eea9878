//go:build system

package procrig

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/structures/sharded"
)

const (
	// storeKeys is the number of permanent keys, and that of expiring ones.
	storeKeys = 32
	// shortTTL is under the minute within which a move wants to hold keys.
	shortTTL = 55 * time.Second
)

type storeAnswer struct {
	Shards, Settled, Target int
	Arrived                 int // keys in the last shard
	Err                     string
}

// storeService runs a sharded store with short TTLs. Its values are large, so that a move takes several steps.
func storeService() Service {
	var (
		mu    sync.Mutex
		store *sharded.Store[string]
	)
	open := func(ctx context.Context, cc copycat.CopyCat) (_ *sharded.Store[string], err error) {
		mu.Lock()
		defer mu.Unlock()
		if store == nil {
			store, err = sharded.Open[string](ctx, cc, "sessions", sharded.WithShards(1))
		}
		return store, err
	}
	return NewService("store", func(cc copycat.CopyCat, action string) (a storeAnswer) {
		ctx, cancel := context.WithTimeout(context.Background(), callPatience*3/4)
		defer cancel()
		s, err := open(ctx, cc)
		if err == nil {
			err = useStore(ctx, s, action)
		}
		if err == nil {
			var status sharded.Status
			status, err = s.Status(ctx)
			a.Shards, a.Settled, a.Target = len(status.Shards), status.Settled, status.Target
			if a.Shards > 0 {
				a.Arrived = status.Shards[a.Shards-1].Keys
			}
		}
		if err != nil {
			a.Err = err.Error()
		}
		return a
	})
}

func useStore(ctx context.Context, s *sharded.Store[string], action string) error {
	value := func(key string) string { return strings.Repeat(key, 2<<10) }
	each := func(prefix string, f func(key string) error) error {
		var calls errgroup.Group
		for i := range storeKeys {
			calls.Go(func() error { return f(fmt.Sprint(prefix, i)) })
		}
		return calls.Wait()
	}
	put := func(opts ...sharded.WriteOption) func(string) error {
		return func(key string) error {
			_, err := s.Put(ctx, key, value(key), opts...)
			return err
		}
	}
	check := func(key string) error {
		e, _, err := s.Get(ctx, key, copycat.Linearizable)
		if err == nil && e.Value != value(key) {
			return fmt.Errorf("key %s has another value", key)
		}
		return err
	}
	switch action {
	case "fill":
		return each("permanent/", put())
	case "refresh":
		return each("expiring/", put(sharded.WithTTL(shortTTL)))
	case "check permanent":
		return each("permanent/", check)
	case "check expiring":
		return each("expiring/", check)
	case "grow":
		_, err := s.AddShard(ctx)
		return err
	case "status":
		return nil
	}
	return fmt.Errorf("unknown action %q", action)
}

type restoreRequest struct {
	Backup, Dir string
	Labels      []string
}

// restoreLevel2 restores a backup with the process's own build, and checks the specimen.Level2 in it.
func restoreLevel2(_ copycat.CopyCat, q restoreRequest) (failure string) {
	ctx, cancel := context.WithTimeout(context.Background(), callPatience*3/4)
	defer cancel()
	restore := func() error {
		backup, err := os.Open(q.Backup)
		if err != nil {
			return err
		}
		_, err = copycat.Restore(ctx, backup, q.Dir, copycat.RestoreOptions{})
		if err := errors.Join(err, backup.Close()); err != nil {
			return err
		}
		cc, err := copycat.NewCopyCat(&copycat.Config{CopyCatDataDir: q.Dir, Hostname: "127.0.0.1", Profile: copycat.Local})
		if err != nil {
			return err
		}
		defer cc.Shutdown()
		set, err := specimen.OpenLevel2(ctx, cc, time.Minute, 1)
		if err != nil {
			return err
		}
		contents, err := set.Read(ctx)
		return errors.Join(err, contents.Check(q.Labels))
	}
	if err := restore(); err != nil {
		return err.Error()
	}
	return ""
}
