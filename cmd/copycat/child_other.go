//go:build !linux

package main

import (
	"os/exec"
	"syscall"
)

// child is a running command. Only Linux can find its descendants.
type child struct{ cmd *exec.Cmd }

func startChild(cmd *exec.Cmd) (child, error) { return child{cmd}, cmd.Start() }

func (c child) wait() error { return c.cmd.Wait() }

func (c child) signal(s syscall.Signal) {
	if !isKeyboardSignal(s) || !hasTerminal() {
		_ = c.cmd.Process.Signal(s) // it fails if the command has exited
	}
}

func superviseIfAsked() {}
