package supervisor

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

// A process cannot tell whether a signal was sent to it alone, to its process group, or to every process of a
// service. So the supervisor starts a witness beside the command, which reports the signals that it gets. With a
// terminal, it is in the command's process group.
//
// The witness is a shell, because pidof, killall and start-stop-daemon select processes by their program, and must
// miss the witness when they miss the command. Only where there is no shell is it this program.
//
// Its command line has neither the command nor its own script, so that pkill -f misses it too. A pattern can match
// the command's arguments and yet miss the job: its present step, or a program that has replaced it by exec.
//
// A second witness, the namesake, has the command's command line among its arguments. A pattern that finds the
// namesake has also found every descendant whose command line contains that one.

// namesakeDelay is how long wrappers such as env and nice have to replace themselves by the program that they run.
const namesakeDelay = time.Second

// witnessWord is the first argument of this program as a witness.
const witnessWord = "__witness"

// FlushSignal asks a process for all its reports. Pending signals are delivered in the order of their numbers, and
// this one has the highest of those watched, so a shell reports it last. A Go process can swap two signals that
// its threads handle at the same moment, but this one is sent a whole window after the others.
const FlushSignal = syscall.SIGCONT

// signalQueue is the capacity of a channel for the watched signals.
const signalQueue = 16

// watchedSignals returns the signals that the witness and the supervisor note.
func watchedSignals() []os.Signal {
	return slices.Concat(ExitSignals(), UserSignals(), []os.Signal{FlushSignal})
}

type witness struct {
	pid     int // zero once it has ended
	signals <-chan syscall.Signal
}

// startWitness returns when the witness catches the signals, or has died of an early one.
func startWitness() (witness, error) {
	pid, reports, err := forkWitness(nil)
	if err != nil {
		return witness{}, err
	}
	_, _ = reports.Read(make([]byte, 1)) // without a witness, every signal is passed on
	return listenTo(pid, reports), nil
}

// startNamesake does not wait for the process, because that could delay an order. Its first report is no watched signal.
func startNamesake(commandLine []string) witness {
	pid, reports, err := forkWitness(append([]string{"-s", "--"}, commandLine...))
	if err != nil {
		return witness{} // without a namesake, a signal by name is passed on to every descendant
	}
	return listenTo(pid, reports)
}

// forkWitness starts a shell with these arguments, and returns the pipe of its reports.
func forkWitness(args []string) (pid int, reports *os.File, _ error) {
	r, w, err := os.Pipe()
	if err != nil {
		return 0, nil, err
	}
	idle, idleEnd, err := os.Pipe() // the witness holds both ends, so its input never ends
	if err != nil {
		return 0, nil, err
	}
	if _, err := idleEnd.WriteString(witnessScript()); err != nil {
		return 0, nil, err
	}
	attributes := &syscall.ProcAttr{Files: []uintptr{idle.Fd(), w.Fd(), idleEnd.Fd()}, Sys: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}}
	pid, err = syscall.ForkExec("/bin/sh", append([]string{"sh"}, args...), attributes)
	if err != nil {
		pid, err = syscall.ForkExec("/proc/self/exe", append([]string{"witness", witnessWord}, args...), attributes)
	}
	return pid, r, errors.Join(err, w.Close(), idle.Close(), idleEnd.Close())
}

func listenTo(pid int, reports *os.File) witness {
	signals := make(chan syscall.Signal)
	go copySignals(signals, reports)
	return witness{pid, signals}
}

// afterWindow is time.After(SignalWindow), without the time for which this process waits for a CPU. On an
// overloaded machine, the sender of a signal waits as well.
func afterWindow() <-chan time.Time {
	const steps = 10
	over := make(chan time.Time, 1)
	go func() {
		for range steps {
			time.Sleep(SignalWindow / steps)
		}
		over <- time.Now()
	}()
	return over
}

func (w witness) signal(s syscall.Signal) {
	if w.pid != 0 {
		_ = syscall.Kill(w.pid, s) // it may just have ended
	}
}

// witnessScript returns reportSignals as one line for the input of a shell. A signal interrupts its read.
func witnessScript() (script string) {
	for _, s := range watchedSignals() {
		script += fmt.Sprintf(`trap 'printf "\%03o"' %[1]d; `, int(s.(syscall.Signal)))
	}
	return script + "printf .; while :; do read -r line; done\n"
}

// reportSignals is the witness's program where there is no shell. It writes a byte when it is ready, and one for each signal.
func reportSignals() {
	signals := make(chan os.Signal, signalQueue)
	signal.Notify(signals, watchedSignals()...)
	for number := byte(0); ; number = byte((<-signals).(syscall.Signal)) {
		if _, err := os.Stdout.Write([]byte{number}); err != nil {
			os.Exit(1)
		}
	}
}
