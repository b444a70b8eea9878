package hosts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"sync"

	"github.com/copycat-replication/copycat/bench/internal/agent"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

var errClosed = errors.New("the sessions are closed")

// Builder returns the path of the program for a GOOS and GOARCH. It may put files into dir.
type Builder func(ctx context.Context, dir, system, arch string) (string, error)

// Fleet is a session with each host. One goroutine at a time may call its methods.
type Fleet struct {
	config    *Config
	progress  io.Writer
	ctx       context.Context
	end       context.CancelCauseFunc
	sessions  []*session
	addresses []netip.Addr
}

// Open logs in to the hosts, and starts the program on each. The caller closes the fleet.
// Several goroutines write to progress.
func Open(ctx context.Context, c *Config, build Builder, progress io.Writer) (_ *Fleet, err error) {
	f := &Fleet{config: c, progress: progress, addresses: make([]netip.Addr, len(c.Hosts))}
	f.ctx, f.end = context.WithCancelCause(ctx)
	defer func() {
		if err != nil {
			f.end(err)
			err = errors.Join(err, f.Close())
		}
	}()
	for _, h := range c.Hosts {
		f.sessions = append(f.sessions, &session{Host: h, ctx: f.ctx, fail: f.end})
	}
	f.tell("logging in to %d hosts", len(c.Hosts))
	c.chooseOptions(f.ctx)
	targets := make([]platform, len(c.Hosts))
	err = f.each(func(i int, s *session) (err error) {
		targets[i], f.addresses[i], err = c.identify(f.ctx, &s.Host)
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, f.install(build, targets)
}

func (f *Fleet) install(build Builder, targets []platform) (err error) {
	dir, err := os.MkdirTemp("", "copycat-bench-programs-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	programs := make(map[platform]string)
	for _, t := range targets {
		if programs[t] != "" {
			continue
		}
		f.tell("preparing the program for %s/%s", t.system, t.arch)
		if programs[t], err = build(f.ctx, filepath.Join(dir, t.system+"-"+t.arch), t.system, t.arch); err != nil {
			return err
		}
	}
	f.tell("copying it to the hosts")
	return f.each(func(i int, s *session) error {
		if err := s.connect(f.config, f.progress); err != nil {
			return err
		}
		return s.install(f.config.remoteDir(), programs[targets[i]])
	})
}

func (f *Fleet) tell(format string, args ...any) {
	_, _ = fmt.Fprintf(f.progress, format+"\n", args...)
}

// each calls do for all hosts at the same time. The first error ends the fleet.
func (f *Fleet) each(do func(i int, s *session) error) error {
	var working sync.WaitGroup
	for i, s := range f.sessions {
		working.Go(func() {
			if err := do(i, s); err != nil {
				_ = s.failWith(err)
			}
		})
	}
	working.Wait()
	return context.Cause(f.ctx)
}

// order gives all hosts the same one.
func (f *Fleet) order(do agent.Verb) error {
	return f.each(func(_ int, s *session) error {
		_, err := s.call(agent.Order{Do: do})
		return err
	})
}

// Context ends when a host fails. Its cause is then an *Error.
func (f *Fleet) Context() context.Context { return f.ctx }

// Start starts the node of a host, on the files of its last one. The context must derive from the fleet's.
func (f *Fleet) Start(ctx context.Context, host int, flags []string) (*remote.Child, error) {
	return f.sessions[host].start(ctx, flags)
}

// Wipe removes the files of the nodes, which must have exited.
func (f *Fleet) Wipe() error { return f.order(agent.DoWipe) }

// Close ends the sessions, and waits for the hosts to clean up. Unless the fleet had failed, it reports each host
// that has not confirmed that.
func (f *Fleet) Close() error {
	f.end(errClosed)
	var errs []error
	for _, s := range f.sessions {
		s.working.Wait()
		if errors.Is(context.Cause(f.ctx), errClosed) && !s.cmd.ProcessState.Success() {
			errs = append(errs, &Error{s.Host, s.said.explain(fmt.Errorf("it may not have cleaned up: %v", s.cmd.ProcessState))})
		}
	}
	return errors.Join(errs...)
}
