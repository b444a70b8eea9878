package remote

import (
	"context"
	"io"
	"os"
	"os/exec"
	"sync"
)

// Child is a node's process as its starter sees it, on this machine or on another.
type Child struct {
	In  io.WriteCloser // takes requests; the node stops when it is closed
	Out io.Reader
	Dir string // for Place.Dir
	// Kill sends SIGKILL. Wait returns how the process ended, and discards what is left of Out.
	Kill, Wait func() error
	// Pause sends SIGSTOP. It is nil for a process on another machine.
	Pause func() error
}

// StartChild starts a node on this machine, and creates its directory unless that exists.
// It calls start in place of exec.Cmd.Start. The node is killed when the context ends.
func StartChild(ctx context.Context, command []string, dir string, stderr io.Writer, start func(*exec.Cmd) error) (*Child, error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env, cmd.Stderr = append(os.Environ(), Variable+"=1"), stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := start(cmd); err != nil {
		return nil, err
	}
	return &Child{
		In: in, Out: out, Dir: dir,
		Kill: cmd.Process.Kill, Wait: sync.OnceValue(cmd.Wait), Pause: func() error { return pause(cmd.Process) },
	}, nil
}
