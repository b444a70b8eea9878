package main

import (
	"context"
	"errors"
	"flag"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/lock"
)

// holdLock is copycat lock with work in place of a process. The command reaches no node once cut is set.
func (c console) holdLock(name, key string, cut *atomic.Bool, work lockedWork) error {
	_, target := c.Operator(c.Context(), c.via)
	ctx := nodestatus.WithRemote(c.Context(), func(ctx context.Context, address string) (net.Conn, error) {
		if cut.Load() {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		host, _, _ := net.SplitHostPort(address)
		return c.Net.Host(host).Dial(ctx, address)
	})
	t := &task{dir: target, structure: names.Parse(name), timeout: 30 * time.Second}
	defer t.closeCopy(ctx)
	return t.holdLock(ctx, lockRequest{key: key, ttl: 4 * time.Second, wait: -1}, work)
}

func TestLockEndsItsWorkBeforeTheLockPassesOn(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for name, fault := range map[string]func(console, *atomic.Bool){
		"cut off":   func(_ console, cut *atomic.Bool) { cut.Store(true) },
		"crash":     func(c console, _ *atomic.Bool) { c.Kill(0) },
		"partition": func(c console, _ *atomic.Bool) { c.Isolate(0) },
		"shutdown":  func(c console, _ *atomic.Bool) { c.Shutdown(0) },
		"leave": func(c console, _ *atomic.Bool) {
			if err := c.Node(0).Leave(c.Context()); err != nil {
				c.Error(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, "a b c", func(c console) {
				l := result(lock.Open(c.Context(), c.Node(1), "cron"))(c)
				c.healthy()
				var cut, stopped atomic.Bool
				var tasks sync.WaitGroup
				defer tasks.Wait()
				err := c.holdLock("cron", "", &cut, func(lost, expired context.Context, token uint64) error {
					time.Sleep(6 * time.Second) // beyond the TTL
					noError(c, context.Cause(lost))
					c.on(2).expect(exitLocked, "already locked", "lock", "cron", "-wait", "0", "--", "go")
					tasks.Go(func() { fault(c, &cut) })
					tasks.Go(func() {
						ctx, cancel := context.WithTimeout(c.Context(), 10*time.Second)
						defer cancel()
						if next, err := l.Lock(ctx); err != nil || !stopped.Load() || next.Token() <= token {
							c.Errorf("the next hold: %v; the work has stopped: %t", err, stopped.Load())
						}
					})
					<-expired.Done()
					stopped.Store(true)
					return nil
				})
				if exit, _ := errors.AsType[exitError](err); exit.code != exitLost {
					c.Errorf("got %v, want a lost hold", err)
				}
			})
		})
	}
}

func TestLockCreatesAndTakesTurns(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a b c", func(c console) {
		for name, key := range map[string]string{"single": "", "set": "k"} {
			var tasks sync.WaitGroup
			var busy atomic.Bool
			for node := range 3 {
				tasks.Go(func() {
					err := c.on(node).holdLock(name, key, new(atomic.Bool), func(_, _ context.Context, _ uint64) error {
						if busy.Swap(true) {
							return errors.New("two holders")
						}
						time.Sleep(time.Second)
						busy.Store(false)
						return nil
					})
					if err != nil {
						c.Errorf("%s through node %d: %v", name, node, err)
					}
				})
			}
			tasks.Wait()
			c.expect(0, "free", "holders", name)
		}
		err := c.holdLock("single", "", new(atomic.Bool), func(lost, _ context.Context, _ uint64) error {
			c.expect(0, "broken", "break", "single", "-yes")
			<-lost.Done()
			return nil
		})
		if exit, _ := errors.AsType[exitError](err); !errors.Is(exit.error, lock.ErrBroken) {
			c.Errorf("after a break: %v", err)
		}
	})
}

func TestLockRunsAProcess(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs sh")
	}
	t.Parallel()
	cfg := config(t, "a")
	start(t, cfg)
	expect(t, 7, "has a token", "lock", cfg.CopyCatDataDir, "cron", "--", "sh", "-c", `[ "$COPYCAT_LOCK_TOKEN" -gt 0 ] && echo has a token; exit 7`)
	expect(t, 2, "expected -- COMMAND", "lock", cfg.CopyCatDataDir, "cron")

	r, w := io.Pipe()
	expired, expire := context.WithCancel(t.Context())
	go func() { _, _ = r.Read(make([]byte, 64)); expire() }()
	stubborn := &task{flags: new(flag.FlagSet), in: strings.NewReader("ready\n"), out: w}
	err := stubborn.runChild(expired, expired, nil, 1, []string{"sh", "-c", `trap "" TERM; cat; exec sleep 60`}, false)
	if exit, _ := errors.AsType[exitError](err); exit.code != 128+9 {
		t.Errorf("a child that ignores SIGTERM: %v", err)
	}
}
