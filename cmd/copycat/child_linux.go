package main

import (
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
)

const supervisorName = "lock-supervisor"

// userSignals returns the signals that are messages for the command, and no requests to stop.
func userSignals() []os.Signal { return []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2} }

// raiseInterrupt ends this process by SIGINT. It returns if that signal was ignored from the start, or in the
// first process of a container, which cannot die of it.
func raiseInterrupt() {
	if os.Getpid() == 1 {
		return
	}
	signal.Reset(syscall.SIGINT)
	runtime.LockOSThread() // a signal for the calling thread is handled before the call returns
	_ = syscall.Tgkill(os.Getpid(), syscall.Gettid(), syscall.SIGINT)
}

// child is a running command with all its descendants, under a supervisor process.
type child struct {
	supervisor *exec.Cmd
	orders     *os.File // each byte is an order; see orderTerminate
}

// startChild changes cmd to run under a supervisor, and starts it.
func startChild(cmd *exec.Cmd, commandOnly bool) (child, error) {
	scope := scopeAll
	if commandOnly {
		scope = scopeCommand
	}
	r, w, err := os.Pipe()
	if err != nil {
		return child{}, err
	}
	defer func() { _ = r.Close() }() // the supervisor has its own copy
	// The duplicate is inherited under its own number. ExtraFiles would replace a descriptor 3 that is meant for the command.
	fd, err := syscall.Dup(int(r.Fd()))
	if err == nil {
		cmd.Args = append([]string{supervisorName, superviseWord, strconv.Itoa(fd), scope, cmd.Path}, cmd.Args...)
		cmd.Path = "/proc/self/exe"
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !hasTerminal()}
		err = cmd.Start()
		_ = syscall.Close(fd)
	}
	if err != nil {
		_ = w.Close()
	}
	return child{cmd, w}, err
}

// wait returns when the command and all its descendants have ended.
func (c child) wait() error {
	defer func() { _ = c.orders.Close() }()
	return c.supervisor.Wait()
}

func (c child) signal(s syscall.Signal) {
	_, _ = c.orders.Write([]byte{byte(s)}) // it fails if they have all ended
}

// terminate asks the command to stop, because the hold is lost.
func (c child) terminate() { c.signal(orderTerminate) }
