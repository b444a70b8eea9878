package supervisor

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The supervisor is a second process of this program, between copycat lock and its command. It is a subreaper, so
// a descendant whose parent ends becomes its child, and it exits only when it has no child left. It is outside the
// process group of copycat lock, so it can kill the descendants when that whole group is killed.

const (
	// superviseWord is the supervisor's first argument. The descriptor of its orders, its scope, a path and the command follow.
	superviseWord = "__supervise"
	// The scope says whose end the supervisor waits for.
	scopeCommand, scopeAll = "command", "all"
	// orderTerminate is the order for a lost hold. Any other order is a signal that copycat lock has received, or SIGKILL.
	orderTerminate syscall.Signal = 0

	// SignalWindow is the time within which one sender reaches all the processes that it signals.
	SignalWindow = 500 * time.Millisecond
	// signalMemory is how long a signal that has reached the witness waits for copycat lock to report it too.
	// That takes seconds on an overloaded machine.
	signalMemory = 30 * time.Second
	// flushInterval is the pause between two requests for the reports, and flushLimit is how long they are awaited.
	flushInterval, flushLimit = 10 * time.Millisecond, signalMemory / 2
	// killInterval is the pause between two rounds of SIGKILL. A process can fork while a round is in progress.
	killInterval = 10 * time.Millisecond
	// ExplainAfter is how long descendants may outlive the command before they are named.
	ExplainAfter = 2 * time.Second
	// maxNamed bounds the processes that a message names.
	maxNamed = 10
)

// RunIfAsked does not return if this process was started as a supervisor or its witness.
func RunIfAsked() {
	if len(os.Args) > 1 && os.Args[1] == witnessWord {
		reportSignals()
	}
	if len(os.Args) < 6 || os.Args[1] != superviseWord {
		return
	}
	code, err := supervise(os.Args[2], os.Args[3], os.Args[4], os.Args[5:])
	if err != nil {
		fmt.Fprintf(os.Stderr, "copycat lock: %q: %v\n", os.Args[4], err)
	}
	Exit(code)
}

// supervisor is the state of that process.
type supervisor struct {
	command     int // its process ID
	commandOnly bool
	witness     witness
	namesake    witness
	name        string // the command line that the namesake repeats
	// sharedGroup is the process group of copycat lock, if the command is in it too so that it can read the terminal.
	sharedGroup int

	// These say when a signal last reached the supervisor itself, the witness, and the namesake.
	reachedSelf, reachedWitness, reachedNamesake map[syscall.Signal]time.Time

	pending    []syscall.Signal // that copycat lock has received in the present window
	last       syscall.Signal   // that the command has had, or zero
	terminated bool             // all descendants have had SIGTERM
	ended      bool             // the command has
	// sentInterrupt says that a SIGINT was meant for copycat lock alone. Its sender expects an exit code.
	sentInterrupt bool

	hadTerm map[int]bool // the descendants that have had a SIGTERM of their own
}

// supervise returns the command's exit code once all its descendants have ended too.
func supervise(descriptor, scope, path string, args []string) (code int, _ error) {
	fd, err := strconv.Atoi(descriptor)
	if err == nil {
		err = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	}
	if err != nil {
		return 1, err
	}
	syscall.CloseOnExec(fd)
	runtime.LockOSThread() // a child dies with the thread that has started it
	s := supervisor{commandOnly: scope == scopeCommand, reachedSelf: map[syscall.Signal]time.Time{}, reachedWitness: map[syscall.Signal]time.Time{}}
	s.reachedNamesake = map[syscall.Signal]time.Time{}
	s.hadTerm = map[int]bool{}
	direct := make(chan os.Signal, signalQueue)
	signal.Notify(direct, watchedSignals()...)
	if s.witness, err = startWitness(); err != nil {
		return 1, err
	}
	for len(direct) > 0 { // the command has missed these
		<-direct
	}
	terminal := HasTerminal()
	s.command, err = syscall.ForkExec(path, args, &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: !terminal},
	})
	if err != nil {
		return 1, err
	}
	if terminal {
		// A new session, rather than a new group, leaves it to the shell whether the job counts as orphaned.
		s.sharedGroup = syscall.Getpgrp()
		_, _ = syscall.Setsid() // it fails only for the leader of a group
	}
	return s.run(readOrders(os.NewFile(uintptr(fd), "orders")), direct), nil
}

func (s *supervisor) run(orders <-chan syscall.Signal, direct <-chan os.Signal) (code int) {
	exits := reap()
	var window, flushing, killing, explaining <-chan time.Time
	var windowEnd time.Time
	naming := time.After(namesakeDelay)
	for {
		select {
		case received := <-direct:
			s.reachedSelf[received.(syscall.Signal)] = time.Now()
		case received := <-s.witness.signals:
			s.reachedWitness[received] = time.Now()
		case received := <-s.namesake.signals:
			s.reachedNamesake[received] = time.Now()
		case <-naming:
			s.nameCommand()
		case order := <-orders:
			switch {
			case order == syscall.SIGKILL:
				s.last = order
				killing = time.Tick(killInterval)
				s.descendants().kill()
			case order == orderTerminate:
				s.terminate()
			case !slices.Contains(s.pending, order): // timeout(1) signals its child, and then its group
				s.pending = append(s.pending, order)
				window = afterWindow()
				flushing = nil
			}
		case windowEnd = <-window:
			flushing = time.Tick(flushInterval)
		case <-flushing:
			if !s.hasReportsUntil(windowEnd) && time.Since(windowEnd) < flushLimit {
				_ = syscall.Kill(os.Getpid(), FlushSignal) // a process may always signal itself
				s.witness.signal(FlushSignal)
				s.namesake.signal(FlushSignal)
				continue
			}
			flushing = nil
			s.passOn()
			if s.commandOnly && s.ended && !s.isStopping() {
				return code
			}
		case <-killing:
			s.descendants().kill()
		case <-explaining:
			s.explain()
		case exit, more := <-exits:
			if !more {
				return code
			}
			switch exit.pid { // its number may be reused
			case s.witness.pid:
				s.witness.pid = 0
			case s.namesake.pid:
				s.namesake.pid = 0
			}
			if exit.pid == s.command && !s.ended {
				s.ended = true
				code = shellCode(exit.status)
				if s.sharedGroup != 0 && !s.sentInterrupt { // Ctrl-C may have ended it
					code = EndCode(exit.status)
				}
				explaining = time.After(ExplainAfter)
				s.stopIgnorers()
				if s.commandOnly { // a signal may have reached the command before the others
					window = afterWindow()
					flushing = nil
				}
			}
			if s.ended && len(s.descendants()) == 0 {
				s.witness.signal(syscall.SIGKILL)
				s.namesake.signal(syscall.SIGKILL)
			}
		}
	}
}

// nameCommand starts the namesake with the command's present command line.
func (s *supervisor) nameCommand() {
	if s.name = strings.TrimRight(commandLine(s.command), "\x00"); s.name != "" && !s.ended {
		s.namesake = startNamesake(strings.Split(s.name, "\x00"))
	}
}

// hasName reports whether every pattern that matches the namesake's arguments matches that process too.
func (s *supervisor) hasName(pid int) bool { return strings.Contains(commandLine(pid), s.name) }

// hasReportsUntil reports whether all signals are known that had reached the supervisor and the witnesses by then.
func (s *supervisor) hasReportsUntil(then time.Time) bool {
	witnessDone := s.witness.pid == 0 || s.reachedWitness[FlushSignal].After(then)
	namesakeDone := s.namesake.pid == 0 || s.reachedNamesake[FlushSignal].After(then)
	return witnessDone && namesakeDone && s.reachedSelf[FlushSignal].After(then)
}

func asksToStop(s syscall.Signal) bool {
	return s != FlushSignal && !slices.Contains(UserSignals(), os.Signal(s))
}

// isStopping reports whether anybody has asked the command to stop.
func (s *supervisor) isStopping() bool {
	witnessed := slices.Collect(maps.Keys(s.reachedWitness))
	return s.last != 0 || slices.ContainsFunc(s.pending, asksToStop) || slices.ContainsFunc(witnessed, asksToStop)
}

// passOn sends the pending signals to the descendants that their senders have missed. Many programs end abruptly
// at a second signal.
func (s *supervisor) passOn() {
	for _, received := range s.pending {
		witnessed := time.Since(s.reachedWitness[received]) < signalMemory
		reachedSelf := time.Since(s.reachedSelf[received]) < signalMemory
		reachedAll := witnessed && reachedSelf
		byName := reachedSelf && time.Since(s.reachedNamesake[received]) < signalMemory
		delete(s.reachedNamesake, received)
		delete(s.reachedWitness, received)
		delete(s.reachedSelf, received)
		if !asksToStop(received) {
			group, _ := syscall.Getpgid(s.command)
			reachedCommand := reachedAll || (witnessed && group == s.sharedGroup) || (byName && s.hasName(s.command))
			if !reachedCommand && !s.ended { // only the command gets it, since it kills a descendant that has no handler
				_ = syscall.Kill(s.command, received) // it may just have ended
			}
			continue
		}
		switch all := s.descendants(); {
		case reachedAll: // as systemd stops a unit
			all.resume()
		case witnessed: // the keyboard, or a signal for the whole job
			all.signal(received, s.sharedGroup)
		case byName:
			s.signalUnnamed(all, received)
		default:
			all.signal(received, 0)
			s.sentInterrupt = s.sentInterrupt || received == syscall.SIGINT
		}
		s.last = received
		s.terminated = s.terminated || received == syscall.SIGTERM
	}
	s.pending = nil
	if s.ended {
		s.stopIgnorers()
	}
}

// signalUnnamed signals the descendants that a pattern such as that of pkill -f may have missed. A signal for a group
// would reach the others again.
func (s *supervisor) signalUnnamed(all family, received syscall.Signal) {
	for _, p := range all {
		if !p.nested && !s.hasName(p.pid) {
			p.signal(received)
		}
	}
	all.resume()
}

// terminate sends SIGTERM for a lost hold, unless the descendants are already stopping because of one.
func (s *supervisor) terminate() {
	s.passOn()
	switch {
	case s.terminated:
	case len(s.hadTerm) == 0:
		s.descendants().signal(syscall.SIGTERM, 0)
	default: // a signal for a group would reach some of them again
		for _, p := range s.descendants() {
			s.terminateOnce(p)
		}
	}
	s.terminated = true
	s.last = syscall.SIGTERM
}

// stopIgnorers sends SIGTERM to the descendants that ignore the signal which has ended the command, as a shell's
// background jobs do with SIGINT and SIGQUIT. The others may be in their orderly stop.
func (s *supervisor) stopIgnorers() {
	if s.last == 0 || s.terminated {
		return
	}
	for _, p := range s.descendants() {
		if p.ignores(s.last) {
			s.terminateOnce(p)
		}
	}
}

func (s *supervisor) terminateOnce(p descendant) {
	if !p.nested && !s.hadTerm[p.pid] {
		s.hadTerm[p.pid] = true
		p.signal(syscall.SIGTERM)
	}
}

func (s *supervisor) descendants() family { return findDescendants(s.witness.pid, s.namesake.pid) }

// explain names the processes for which the lock is kept.
func (s *supervisor) explain() {
	var names []string
	for _, p := range s.descendants() {
		names = append(names, fmt.Sprintf("%d %q", p.pid, p.name))
	}
	if more := len(names) - maxNamed; more > 0 {
		names = append(names[:maxNamed], fmt.Sprint(more, " more"))
	}
	advice := " (-command-only would release it)"
	if s.isStopping() {
		advice = ""
	}
	if len(names) > 0 {
		signal.Ignore(syscall.SIGPIPE, syscall.SIGTTOU) // the supervisor must outlast its standard error
		// A full pipe or a stopped terminal blocks the write, which must not delay an order.
		go func() {
			fmt.Fprintf(os.Stderr, "copycat lock: the command has ended, and the lock is kept until these processes end: %s%s\n", strings.Join(names, ", "), advice)
		}()
	}
}

// readOrders returns the orders of copycat lock. The pipe ends when that dies, which means SIGKILL.
func readOrders(pipe *os.File) <-chan syscall.Signal {
	orders := make(chan syscall.Signal)
	go func() {
		copySignals(orders, pipe)
		orders <- syscall.SIGKILL
	}()
	return orders
}

// copySignals reads one signal from each byte until the pipe ends.
func copySignals(to chan<- syscall.Signal, pipe *os.File) {
	for number := make([]byte, 1); ; to <- syscall.Signal(number[0]) {
		if _, err := pipe.Read(number); err != nil {
			return
		}
	}
}

type childExit struct {
	pid    int
	status syscall.WaitStatus
}

// reap collects all children. The channel closes when none is left.
func reap() <-chan childExit {
	exits := make(chan childExit)
	go func() {
		defer close(exits)
		for {
			var status syscall.WaitStatus
			switch pid, err := syscall.Wait4(-1, &status, syscall.WALL, nil); {
			case errors.Is(err, syscall.ECHILD):
				return
			case err == nil:
				exits <- childExit{pid, status}
			}
		}
	}()
	return exits
}
