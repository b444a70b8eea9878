package supervisor

import (
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
)

const supervisorName = "lock-supervisor"

// UserSignals returns the signals that are messages for the command, and no requests to stop.
func UserSignals() []os.Signal { return []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2} }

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

// Child is a running command with all its descendants, under a supervisor process.
type Child struct {
	supervisor *exec.Cmd
	orders     *os.File // each byte is an order; see orderTerminate
}

// Start changes cmd to run under a supervisor, and starts it.
func Start(cmd *exec.Cmd, commandOnly bool) (Child, error) {
	scope := scopeAll
	if commandOnly {
		scope = scopeCommand
	}
	r, w, err := os.Pipe()
	if err != nil {
		return Child{}, err
	}
	defer func() { _ = r.Close() }() // the supervisor has its own copy
	// The duplicate is inherited under its own number. ExtraFiles would replace a descriptor 3 that is meant for the command.
	fd, err := syscall.Dup(int(r.Fd()))
	if err == nil {
		cmd.Args = append([]string{supervisorName, superviseWord, strconv.Itoa(fd), scope, cmd.Path}, cmd.Args...)
		cmd.Path = "/proc/self/exe"
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !HasTerminal()}
		err = cmd.Start()
		_ = syscall.Close(fd)
	}
	if err != nil {
		_ = w.Close()
	}
	return Child{cmd, w}, err
}

// Wait returns when the command and all its descendants have ended.
func (c Child) Wait() error {
	defer func() { _ = c.orders.Close() }()
	return c.supervisor.Wait()
}

// Signal passes on a signal that copycat lock has received, or kills all descendants.
func (c Child) Signal(s syscall.Signal) {
	_, _ = c.orders.Write([]byte{byte(s)}) // it fails if they have all ended
}

// Terminate asks the command to stop, because the hold is lost.
func (c Child) Terminate() { c.Signal(orderTerminate) }
