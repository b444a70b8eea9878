package hosts

import (
	"bufio"
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/agent"
	"github.com/copycat-replication/copycat/bench/internal/remote"
)

// patience is how long a host may be silent, and how long it gets to clean up.
const patience = 10 * time.Second

var (
	errSilent = fmt.Errorf("the connection is lost: nothing has come for %v. The host cleans up by itself", patience)
	errEnded  = errors.New("the session has ended")
)

//go:embed session.sh
var sessionSource string

// sessionScript is session.sh in one line.
func sessionScript() string {
	var words []string
	for line := range strings.Lines(sessionSource) {
		if !strings.HasPrefix(line, "#") {
			words = append(words, strings.Fields(line)...)
		}
	}
	return strings.Join(words, " ")
}

// session is the connection to one host's agent.
type session struct {
	Host
	ctx  context.Context // the fleet's
	fail context.CancelCauseFunc
	cmd  *exec.Cmd
	said *lastWords

	sending sync.Mutex
	in      io.WriteCloser

	ready   chan struct{} // closed: the agent runs
	replies chan agent.Message
	node    atomic.Pointer[node] // the last one that was started
	working sync.WaitGroup
}

// node is the receiving end of a process on the host.
type node struct {
	output *io.PipeWriter
	exited chan error // capacity 1
}

// connect starts a session, which ends with the context. It then closes the input, so that the host cleans up.
func (s *session) connect(c *Config, progress io.Writer) (err error) {
	s.ready, s.replies = make(chan struct{}), make(chan agent.Message, 1)
	s.cmd, s.said = c.command(s.ctx, &s.Host, sessionScript()), &lastWords{to: progress, prefix: s.Name + ": "}
	if s.in, err = s.cmd.StdinPipe(); err != nil {
		return err
	}
	messages, out := io.Pipe()
	s.cmd.Stdout, s.cmd.Stderr, s.cmd.Cancel, s.cmd.WaitDelay = out, s.said, s.in.Close, patience
	if err := s.cmd.Start(); err != nil {
		return err
	}
	s.working.Go(func() { s.receive(messages) })
	s.working.Go(func() {
		_ = s.cmd.Wait() // ProcessState tells more
		_ = out.Close()
		_ = s.failWith(s.said.explain(fmt.Errorf("%w: %v", errEnded, s.cmd.ProcessState)))
	})
	return nil
}

// failWith ends the fleet, and returns the first failure of any host.
func (s *session) failWith(err error) error {
	s.fail(&Error{s.Host, err})
	return context.Cause(s.ctx)
}

// install copies the program, and waits until it runs.
func (s *session) install(dir, program string) error {
	file, err := os.Open(program)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is no program", program)
	}
	// A write fails only if the session ends, and that has a better explanation.
	_, _ = io.Copy(s.in, io.MultiReader(strings.NewReader(fmt.Sprintf("%s\n%d\n", dir, info.Size())), file))
	select {
	case <-s.ready: // no order goes before, because head may read ahead
		s.working.Go(s.beat)
		return nil
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

func (s *session) beat() {
	for {
		s.send(agent.Order{Do: agent.DoBeat})
		select {
		case <-s.ctx.Done():
			return
		case <-time.After(agent.Heartbeat):
		}
	}
}

// receive reads the host's output until it ends.
func (s *session) receive(messages *io.PipeReader) {
	defer func() { _ = messages.Close() }()
	watchdog := time.AfterFunc(loginTimeout, func() {
		_ = s.failWith(errSilent)
		_ = s.cmd.Process.Kill()
	})
	defer watchdog.Stop()
	ready := sync.OnceFunc(func() { close(s.ready) })
	lines := bufio.NewScanner(messages)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		watchdog.Reset(patience)
		var m agent.Message
		if json.Unmarshal(lines.Bytes(), &m) == nil && m.Kind != "" { // else it is from the login or the script
			ready()
			s.dispatch(m)
		}
	}
	if err := lines.Err(); err != nil {
		_ = s.failWith(err)
	}
}

func (s *session) dispatch(m agent.Message) {
	n := s.node.Load()
	switch {
	case m.Kind == agent.Reply:
		select {
		case s.replies <- m:
		case <-s.ctx.Done():
		}
	case m.Kind == agent.Output && n != nil:
		_, _ = n.output.Write(m.Data) // an error says that nobody waits for it
	case m.Kind == agent.Exited && n != nil:
		_ = n.output.Close()
		n.exited <- errorOf(m)
	}
}

func errorOf(m agent.Message) error {
	if m.Error == "" {
		return nil
	}
	return errors.New(m.Error)
}

// send has no error of its own: it fails only if the session ends.
func (s *session) send(o agent.Order) {
	s.sending.Lock()
	defer s.sending.Unlock()
	_ = json.NewEncoder(s.in).Encode(&o)
}

// call waits for an order's reply. A failure ends the fleet.
func (s *session) call(o agent.Order) (agent.Message, error) {
	s.send(o)
	select {
	case m := <-s.replies:
		if err := errorOf(m); err != nil {
			return m, s.failWith(err)
		}
		return m, nil
	case <-s.ctx.Done():
		return agent.Message{}, context.Cause(s.ctx)
	}
}

// start starts a node, which is killed when the context ends. The previous one must have exited.
func (s *session) start(ctx context.Context, flags []string) (*remote.Child, error) {
	out, output := io.Pipe()
	n := &node{output: output, exited: make(chan error, 1)}
	s.node.Store(n)
	m, err := s.call(agent.Order{Do: agent.DoStart, Flags: flags})
	if err != nil {
		return nil, err
	}
	kill := func() error {
		if s.node.Load() == n {
			s.send(agent.Order{Do: agent.DoKill})
		}
		return nil
	}
	stop := context.AfterFunc(ctx, func() {
		_ = output.CloseWithError(context.Cause(ctx))
		_ = kill()
	})
	wait := sync.OnceValue(func() error {
		defer stop()
		_ = out.Close()
		select {
		case err := <-n.exited:
			return err
		case <-s.ctx.Done():
			return context.Cause(s.ctx)
		}
	})
	return &remote.Child{In: nodeInput{s}, Out: out, Dir: m.Dir, Kill: kill, Wait: wait}, nil
}

// nodeInput is the standard input of a session's node.
type nodeInput struct{ s *session }

func (in nodeInput) Write(p []byte) (int, error) {
	in.s.send(agent.Order{Do: agent.DoInput, Data: p})
	return len(p), nil
}

func (in nodeInput) Close() error {
	in.s.send(agent.Order{Do: agent.DoClose})
	return nil
}
