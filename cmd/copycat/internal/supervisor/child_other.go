//go:build !linux

package supervisor

import (
	"os"
	"os/exec"
	"syscall"
)

// Child is a running command. Only Linux can find its descendants.
type Child struct{ cmd *exec.Cmd }

// Start starts cmd.
func Start(cmd *exec.Cmd, _ bool) (Child, error) { return Child{cmd}, cmd.Start() }

// Wait returns when the command has ended.
func (c Child) Wait() error { return c.cmd.Wait() }

// Signal passes on a signal, unless the terminal has sent it to the command too.
func (c Child) Signal(s syscall.Signal) {
	if !isKeyboardSignal(s) || !HasTerminal() {
		_ = c.cmd.Process.Signal(s) // it fails if the command has exited
	}
}

// Terminate asks the command to stop, because the hold is lost.
func (c Child) Terminate() { c.Signal(syscall.SIGTERM) }

// isKeyboardSignal reports whether a terminal can send s to its whole foreground process group.
func isKeyboardSignal(s syscall.Signal) bool { return s == syscall.SIGINT || s == syscall.SIGQUIT }

// RunIfAsked does nothing, because only Linux has a supervisor process.
func RunIfAsked() {}

// UserSignals returns no signals.
func UserSignals() []os.Signal { return nil }

func raiseInterrupt() {}
