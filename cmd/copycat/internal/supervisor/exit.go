// Package supervisor runs the command of copycat lock, and on Linux signals and awaits all its descendants too.
//
// Each process gets a signal once, with two exceptions. If pkill -f matches both copycat and a descendant whose command
// line differs from the command's, that descendant gets the signal twice. During its first second, so does the command.
package supervisor

import (
	"os"
	"os/signal"
	"syscall"
)

// ExitSignals returns the signals that ask for an orderly exit.
func ExitSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGQUIT, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// EndCode is shellCode, or ExitInterrupted for a process that has died of SIGINT.
func EndCode(status syscall.WaitStatus) int {
	if status.Signaled() && status.Signal() == syscall.SIGINT {
		return ExitInterrupted
	}
	return shellCode(status)
}

// shellCode returns the exit code that a shell would report.
func shellCode(status syscall.WaitStatus) int {
	if status.Signaled() {
		return SignalCode(status.Signal())
	}
	return status.ExitStatus()
}

// SignalCode returns the exit code that a shell reports for a process that has died of s.
func SignalCode(s syscall.Signal) int { return 128 + int(s) }

// HasTerminal reports whether this process has a controlling terminal.
func HasTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err == nil {
		_ = tty.Close()
	}
	return err == nil
}

// ExitInterrupted stands for an end by SIGINT. A shell reports that as 130, but unlike the exit code 130 it also ends
// the shell's loop or script.
const ExitInterrupted = -1

// Exit ends this process with a code, which may be ExitInterrupted.
func Exit(code int) {
	if code == ExitInterrupted {
		raiseInterrupt()
		code = SignalCode(syscall.SIGINT)
	}
	os.Exit(code)
}
