package main

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
)

// A process cannot tell whether a signal was sent to it alone, to its process group, or to every process of a
// service. So the supervisor starts a witness beside the command, which reports the signals that it gets. With a
// terminal, it is in the command's process group.

// witnessWord is the witness's first argument. The command follows, so that pkill -f finds both or neither.
const witnessWord = "__witness"

type witness struct {
	pid     int // zero once it has ended
	signals <-chan syscall.Signal
}

// startWitness returns when the witness catches the signals, or has died of an early one.
func startWitness(command []string) (witness, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return witness{}, err
	}
	pid, err := syscall.ForkExec("/proc/self/exe", append([]string{"lock-witness", witnessWord}, command...), &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{w.Fd(), w.Fd(), w.Fd()}, Sys: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL},
	})
	if err = errors.Join(err, w.Close()); err != nil {
		return witness{}, err
	}
	_, _ = r.Read(make([]byte, 1)) // without a witness, every signal is passed on
	signals := make(chan syscall.Signal)
	go copySignals(signals, r)
	return witness{pid, signals}, nil
}

func (w witness) stop() {
	if w.pid != 0 {
		_ = syscall.Kill(w.pid, syscall.SIGKILL) // it may just have ended
	}
}

// reportSignals is the witness's program. It writes a byte when it is ready, and one for each signal.
func reportSignals() {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, exitSignals()...)
	for number := byte(0); ; number = byte((<-signals).(syscall.Signal)) {
		if _, err := os.Stdout.Write([]byte{number}); err != nil {
			os.Exit(1)
		}
	}
}
