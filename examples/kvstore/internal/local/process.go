// Package local runs kvstore servers as child processes on this machine.
package local

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// The lines that a server prints to its standard output.
const (
	Listening = "listening on %s with gossip on %s\n"
	Left      = "left the cluster"
)

// Process is a running server.
type Process struct {
	Name, URL, Gossip string

	cmd             *exec.Cmd
	log             string
	stop            context.CancelFunc
	listening, done chan struct{}
	left            bool // set before done closes
}

// Start runs "serve" of this program with its data in dir/name and its log beside that. The server stops
// when its standard input closes: with ctx, or when this process ends in any way.
func Start(ctx context.Context, dir, name string, inherit []*os.File, flags ...string) (*Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	data := filepath.Join(dir, name)
	p := &Process{Name: name, log: data + ".log", listening: make(chan struct{}), done: make(chan struct{})}
	log, err := os.OpenFile(p.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }()
	ctx, p.stop = context.WithCancel(ctx)
	p.cmd = exec.CommandContext(ctx, self, append([]string{"serve", "-stop-on-eof", "-log=info", "-http=127.0.0.1:0", "-dir", data, "-name", name}, flags...)...)
	// A variable such as COPYCAT_PEERS would make this server join an unrelated cluster.
	p.cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "COPYCAT_") })
	stdin, err := p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.cmd.Stderr, p.cmd.ExtraFiles, p.cmd.Cancel, p.cmd.WaitDelay = log, inherit, stdin.Close, 20*time.Second
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		defer close(p.done)
		output := bufio.NewReader(stdout)
		if _, err := fmt.Fscanf(output, Listening, &p.URL, &p.Gossip); err == nil {
			close(p.listening)
		}
		rest, _ := io.ReadAll(output)
		p.left = strings.Contains(string(rest), Left)
		_ = p.cmd.Wait() // Ended reports the result
	}()
	return p, nil
}

// UntilEOF is the server's side of Start. It returns a context that also ends when standard input closes.
func UntilEOF(ctx context.Context) context.Context {
	ctx, stop := context.WithCancel(ctx)
	go func() { // ends with the process
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	return ctx
}

// Listening waits until the server has joined its cluster. URL and Gossip are set from then on.
func (p *Process) Listening() error {
	select {
	case <-p.listening:
		return nil
	case <-p.done:
		return p.Ended()
	}
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Kill sends SIGKILL and waits for the process to end.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // fails if it has ended
	<-p.done
}

// Ended says how the process ended, or returns nil while it runs.
func (p *Process) Ended() error {
	select {
	case <-p.done:
	default:
		return nil
	}
	if p.left {
		return fmt.Errorf("%s %s", p.Name, Left)
	}
	log, _ := os.ReadFile(p.log)
	text := strings.TrimSpace(string(log))
	return fmt.Errorf("%s ended (%s); last line of %s: %s", p.Name, p.cmd.ProcessState, p.log, text[strings.LastIndex(text, "\n")+1:])
}
