package local

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"
)

// Setup creates or restarts a named cluster and runs it until ctx ends or Clean is called. It reports through say.
func Setup(ctx context.Context, name string, nodes, shards int, token string, say func(string)) error {
	s, err := stateOf(name)
	if err != nil {
		return err
	}
	if files, _ := os.ReadDir(s.dir); len(files) > 0 && !s.has(lockFile) {
		return fmt.Errorf("%s was not made by setup", s.dir)
	}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	held, err := s.acquire(ctx, time.Second)
	if err != nil {
		return err
	}
	defer func() { _ = held.Close() }()
	if err := s.plan(nodes); err != nil {
		return err
	}
	c := &Cluster{Dir: s.dir, Token: token, inherit: []*os.File{held}}
	defer c.Stop()
	if err := c.Start(ctx, s.Servers, shards); err != nil {
		return err
	}
	status, err := c.Client().Status(ctx)
	if err == nil && status.Target < shards {
		status, err = c.Client().Grow(ctx, shards)
	}
	for _, p := range c.Servers {
		s.URLs[p.Name] = p.URL
		say(fmt.Sprintf("%s  %s  pid %d", p.Name, p.URL, p.PID()))
	}
	if err := cmp.Or(err, s.save()); err != nil {
		return err
	}
	say(fmt.Sprintf("%s is ready with %d shards in %s; Ctrl-C stops it", name, status.Target, s.dir))
	return s.supervise(ctx, c, say)
}

func (s *State) acquire(ctx context.Context, patience time.Duration) (held *os.File, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err = Until(ctx, func() error {
		held, err = lock(s.path(lockFile), true)
		return err
	})
	return held, err
}

// plan records the servers before their files exist, so that Clean finds them after a crash.
func (s *State) plan(nodes int) error {
	if err := s.load(); err != nil {
		return err
	}
	if nodes < len(s.Servers) {
		return fmt.Errorf("the cluster has %d servers: start them all and use leave, or clean it", len(s.Servers))
	}
	names := Names(nodes, s.Servers...)
	for _, name := range names[len(s.Servers):] {
		if s.has(name) || s.has(name+".log") {
			return fmt.Errorf("%s or its log exists and was not made by setup", s.path(name))
		}
	}
	s.Servers, s.URLs = names, map[string]string{}
	return cmp.Or(s.remove(stopFile), s.save())
}

// supervise keeps the state current while servers die or leave.
func (s *State) supervise(ctx context.Context, c *Cluster, say func(string)) error {
	for stopping := false; !stopping; time.Sleep(pollInterval) {
		if stopping = ctx.Err() != nil || s.has(stopFile); stopping {
			c.Stop()
		} else if len(s.URLs) == 0 {
			return errors.New("all servers have ended")
		}
		for _, p := range c.Servers {
			if s.URLs[p.Name] == "" || p.Ended() == nil || stopping && !p.left {
				continue
			}
			delete(s.URLs, p.Name)
			if p.left {
				if err := s.remove(p.Name, p.Name+".log"); err != nil {
					return err
				}
				s.Servers = slices.DeleteFunc(s.Servers, func(name string) bool { return name == p.Name })
			}
			if err := s.save(); err != nil {
				return err
			}
			say(p.Ended().Error())
		}
	}
	return nil
}

// Clean stops a named cluster and removes the files that Setup made. It sends no signal,
// because a recorded process ID may belong to another program by now.
func Clean(ctx context.Context, name string) error {
	s, err := existing(name)
	if err != nil {
		return err
	}
	if err := os.WriteFile(s.path(stopFile), nil, 0o600); err != nil {
		return err
	}
	held, err := s.acquire(ctx, time.Minute)
	if err != nil {
		return err
	}
	defer func() { _ = held.Close() }()
	if err := s.load(); err != nil {
		return err
	}
	for _, server := range s.Servers {
		if err := s.remove(server, server+".log"); err != nil {
			return err
		}
	}
	if err := s.remove(stopFile, tempFile, stateFile, lockFile); err != nil {
		return err
	}
	if err := os.Remove(s.dir); !errors.Is(err, fs.ErrExist) { // other files keep the directory
		return err
	}
	return nil
}

// List names the clusters that Setup has made.
func List() (names []string, err error) {
	root, err := home()
	if err != nil {
		return nil, err
	}
	files, err := os.ReadDir(root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, file := range files {
		if _, err := existing(file.Name()); err == nil {
			names = append(names, file.Name())
		}
	}
	return names, err
}
