//go:build !linux

package main

import (
	"os"
	"os/exec"
	"syscall"
)

// child is a running command. Only Linux can find its descendants.
type child struct{ cmd *exec.Cmd }

func startChild(cmd *exec.Cmd, _ bool) (child, error) { return child{cmd}, cmd.Start() }

func (c child) wait() error { return c.cmd.Wait() }

func (c child) signal(s syscall.Signal) {
	if !isKeyboardSignal(s) || !hasTerminal() {
		_ = c.cmd.Process.Signal(s) // it fails if the command has exited
	}
}

func (c child) terminate() { c.signal(syscall.SIGTERM) }

// isKeyboardSignal reports whether a terminal can send s to its whole foreground process group.
func isKeyboardSignal(s syscall.Signal) bool { return s == syscall.SIGINT || s == syscall.SIGQUIT }

func superviseIfAsked() {}

func userSignals() []os.Signal { return nil }

func raiseInterrupt() {}
