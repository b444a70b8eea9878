package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The supervisor is a second process of this program, between copycat lock and its command. It is a subreaper, so
// a descendant whose parent ends becomes its child, and it exits only when it has no child left. Because it is a
// process of its own, it can kill them when copycat lock is killed, and it has no children that copycat lock inherited.

const (
	// superviseWord is the supervisor's first argument. The descriptor of its orders, a path and the command follow.
	superviseWord = "__supervise"
	// keyboardWindow is the time within which a signal from the keyboard reaches both copycat lock and the supervisor.
	keyboardWindow = 200 * time.Millisecond
	// killInterval is the pause between two rounds of SIGKILL. A process can fork while a round is in progress.
	killInterval = 10 * time.Millisecond
)

// superviseIfAsked does not return if this process was started as a supervisor.
func superviseIfAsked() {
	if len(os.Args) < 5 || os.Args[1] != superviseWord {
		return
	}
	code, err := supervise(os.Args[2], os.Args[3], os.Args[4:])
	if err != nil {
		fmt.Fprintf(os.Stderr, "copycat lock: %q: %v\n", os.Args[3], err)
	}
	os.Exit(code)
}

// supervise returns the command's exit code once all its descendants have ended too.
func supervise(descriptor, path string, args []string) (code int, _ error) {
	fd, err := strconv.Atoi(descriptor)
	if err == nil {
		err = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	}
	if err != nil {
		return 1, err
	}
	syscall.CloseOnExec(fd)
	direct := make(chan os.Signal, 4)
	signal.Notify(direct, exitSignals()...)
	runtime.LockOSThread()    // the command dies with the thread that has started it
	terminal := hasTerminal() // another process group could not read it
	command, err := syscall.ForkExec(path, args, &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: !terminal},
	})
	if err != nil {
		return 1, err
	}
	orders, exited := readOrders(os.NewFile(uintptr(fd), "orders")), reap(command)
	var typedAt time.Time
	var killing <-chan time.Time
	var last syscall.Signal
	for {
		select {
		case s := <-direct:
			if terminal && isKeyboardSignal(s.(syscall.Signal)) {
				typedAt, last = time.Now(), s.(syscall.Signal)
			}
		case last = <-orders:
			spared := 0
			if terminal && isKeyboardSignal(last) && (time.Since(typedAt) < keyboardWindow || arrives(direct)) {
				spared = syscall.Getpgrp() // a second Ctrl-C would end many programs abruptly
			}
			if last == syscall.SIGKILL {
				killing = time.Tick(killInterval)
			}
			signalDescendants(last, spared)
		case <-killing:
			signalDescendants(syscall.SIGKILL, 0)
		case status, more := <-exited:
			if !more {
				return code, nil
			}
			code = shellCode(status)
			if last != syscall.SIGTERM && (last != 0 || len(direct) > 0) { // a shell's background jobs ignore SIGINT and SIGQUIT
				signalDescendants(syscall.SIGTERM, 0)
			}
		}
	}
}

func arrives(signals <-chan os.Signal) bool {
	select {
	case <-signals:
		return true
	case <-time.After(keyboardWindow):
		return false
	}
}

// readOrders returns the signals to pass on. The pipe ends when copycat lock dies, and that means SIGKILL.
func readOrders(pipe *os.File) <-chan syscall.Signal {
	orders := make(chan syscall.Signal)
	go func() {
		for order := make([]byte, 1); ; orders <- syscall.Signal(order[0]) {
			if _, err := pipe.Read(order); err != nil {
				orders <- syscall.SIGKILL
				return
			}
		}
	}()
	return orders
}

// reap collects all children. The channel gives the command's status, and closes when no child is left.
func reap(command int) <-chan syscall.WaitStatus {
	exited := make(chan syscall.WaitStatus)
	go func() {
		defer close(exited)
		for {
			var status syscall.WaitStatus
			switch pid, err := syscall.Wait4(-1, &status, syscall.WALL, nil); {
			case errors.Is(err, syscall.ECHILD):
				return
			case pid == command:
				exited <- status
				command = 0 // its number may be reused
			}
		}
	}()
	return exited
}

// signalDescendants signals each descendant once, except for those in the process group spared. It signals a
// whole group where that holds only descendants, which also reaches a process that is being forked.
func signalDescendants(s syscall.Signal, spared int) {
	type process struct{ pid, group int }
	children := map[int][]process{}
	entries, _ := os.ReadDir("/proc") // this program was started from there
	for _, entry := range entries {
		var p process
		var parent int
		var state string
		stat, _ := os.ReadFile("/proc/" + entry.Name() + "/stat") // the entry may be no process, or it has ended
		fields := stat[bytes.LastIndexByte(stat, ')')+1:]         // the name before them may contain anything
		if _, err := fmt.Sscan(entry.Name()+string(fields), &p.pid, &state, &parent, &p.group); err == nil {
			children[parent] = append(children[parent], p)
		}
	}
	led := map[int]bool{} // the groups whose leaders were signalled; parents come before their children
	for queue := children[os.Getpid()]; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		queue = append(queue, children[p.pid]...)
		delete(children, p.pid)
		switch {
		case spared != 0 && p.group == spared, led[p.group]:
		case p.group == p.pid:
			led[p.group] = true
			_ = syscall.Kill(-p.group, s)
		default:
			_ = syscall.Kill(p.pid, s)
		}
	}
}
