package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
)

// exitSignals returns the signals that ask for an orderly exit.
func exitSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGQUIT, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// runChild runs a command as a lockedWork, and passes on signals and its exit code.
func (t *task) runChild(lost, expired context.Context, signals <-chan os.Signal, token uint64, command []string, commandOnly bool) error {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = append(os.Environ(), fmt.Sprint("COPYCAT_LOCK_TOKEN=", token))
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = t.in, t.out, t.flags.Output(), time.Second
	if checked, ok := t.out.(*checkedOutput); ok {
		cmd.Stdout = checked.Writer // a file is inherited, so that a terminal stays one
	}
	messages := make(chan os.Signal, 4)
	defer signal.Stop(messages)
	for _, s := range userSignals() { // Notify would take an empty list for all signals
		signal.Notify(messages, s)
	}
	c, err := startChild(cmd, commandOnly)
	if err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() { exited <- c.wait() }()
	for terminate, kill := lost.Done(), expired.Done(); ; {
		select {
		case s := <-signals:
			c.signal(s.(syscall.Signal))
		case s := <-messages:
			c.signal(s.(syscall.Signal))
		case <-terminate:
			terminate = nil
			c.terminate()
		case <-kill:
			kill = nil
			c.signal(syscall.SIGKILL)
		case err := <-exited:
			if exit, ok := errors.AsType[*exec.ExitError](err); ok {
				return exitError{err, endCode(exit.Sys().(syscall.WaitStatus))}
			}
			return err
		}
	}
}

// endCode is shellCode, or exitInterrupted for a process that has died of SIGINT.
func endCode(status syscall.WaitStatus) int {
	if status.Signaled() && status.Signal() == syscall.SIGINT {
		return exitInterrupted
	}
	return shellCode(status)
}

// shellCode returns the exit code that a shell would report.
func shellCode(status syscall.WaitStatus) int {
	if status.Signaled() {
		return signalCode(status.Signal())
	}
	return status.ExitStatus()
}

func signalCode(s syscall.Signal) int { return 128 + int(s) }

// hasTerminal reports whether this process has a controlling terminal.
func hasTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err == nil {
		_ = tty.Close()
	}
	return err == nil
}
