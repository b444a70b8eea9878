package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/supervisor"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// lockedService logs each signal, and runs until the file go exists. SIGQUIT marks the end of a test's signals.
const lockedService = `for s in TERM INT HUP QUIT; do trap "echo $s >>signals" $s; done; echo $$ >service; until [ -e go ]; do sleep 0.05; done`

// processField returns a value of /proc/PID/status. It is empty for a process that has ended.
func processField(pid int, name string) string {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut("\n"+string(status), "\n"+name+":\t")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// commandLine is empty for a process that has ended.
func commandLine(pid int) string {
	args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return string(args)
}

// withDescendants returns a process and all that descend from it.
func withDescendants(t *testing.T, pid int) []int {
	all := []int{pid}
	for _, entry := range result(os.ReadDir("/proc"))(t) {
		if child, err := strconv.Atoi(entry.Name()); err == nil && processField(child, "PPid") == strconv.Itoa(pid) {
			all = append(all, withDescendants(t, child)...)
		}
	}
	return all
}

// signalByName signals the job's processes whose command lines have a word, as pkill -f does.
// It first waits until each supervisor has a namesake that waits for signals.
func (j lockJob) signalByName(word string, s syscall.Signal) {
	pollUntil(j.T, "the namesakes", func() bool {
		missing := 0
		for _, pid := range withDescendants(j.T, j.cmd.Process.Pid) {
			switch {
			case strings.HasPrefix(commandLine(pid), "lock-supervisor\x00"):
				missing++
			case strings.HasPrefix(commandLine(pid), "sh\x00-s\x00") && catches(pid, supervisor.FlushSignal):
				missing--
			}
		}
		return missing == 0
	})
	named := slices.DeleteFunc(withDescendants(j.T, j.cmd.Process.Pid), func(pid int) bool { return !strings.Contains(commandLine(pid), word) })
	for _, pid := range named {
		_ = syscall.Kill(pid, s) // a fork of the script may have ended
	}
}

// catches reports whether a process has a handler for a signal.
func catches(pid int, s syscall.Signal) bool {
	mask, _ := strconv.ParseUint(processField(pid, "SigCgt"), 16, 64) // a process that has ended catches nothing
	return mask&(1<<(s-1)) != 0
}

func (j lockJob) pid(file string) int { return result(strconv.Atoi(j.await(file)))(j.T) }

// expectSignals lets the service go once it has had the signals, and checks that it gets no more than those.
func (j lockJob) expectSignals(want string) {
	j.Helper()
	j.await("signals")
	noError(j.T, j.cmd.Process.Signal(syscall.SIGQUIT)) // signals are passed on in order, so this one comes last
	pollUntil(j.T, "SIGQUIT", func() bool { return strings.Contains(j.read("signals"), "QUIT") })
	noError(j.T, os.WriteFile(filepath.Join(j.dir, "go"), nil, 0o600))
	_ = j.cmd.Wait() // a script around the service has died of the signal
	if got := strings.Join(strings.Fields(j.read("signals")), " "); got != want+" QUIT" {
		j.Errorf("the service has had %q, want %s once", got, want)
	}
}

// suspendWitness returns once the witness has stopped.
func (j lockJob) suspendWitness() {
	for _, pid := range withDescendants(j.T, j.cmd.Process.Pid) {
		if commandLine(pid) == "sh\x00" {
			noError(j.T, syscall.Kill(pid, syscall.SIGSTOP))
			pollUntil(j.T, "the witness stops", func() bool { return processField(pid, "State") == "T (stopped)" })
			return
		}
	}
	j.Fatal("there is no witness")
}

func TestLockPassesOneRequestOnOnce(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cfg := config(t, "a")
	start(t, cfg)
	dir := cfg.CopyCatDataDir
	senders := map[string]func(j lockJob){
		"process": func(j lockJob) { noError(j.T, j.cmd.Process.Signal(syscall.SIGTERM)) },
		"group":   func(j lockJob) { noError(j.T, syscall.Kill(-j.cmd.Process.Pid, syscall.SIGTERM)) },
		"unit": func(j lockJob) {
			for _, pid := range withDescendants(j.T, j.cmd.Process.Pid) {
				_ = syscall.Kill(pid, syscall.SIGTERM) // a sleep may have ended
			}
		},
		"name": func(j lockJob) { j.signalByName(">service", syscall.SIGTERM) },
		"suspended": func(j lockJob) {
			noError(j.T, syscall.Kill(j.pid("service"), syscall.SIGSTOP))
			noError(j.T, j.cmd.Process.Signal(syscall.SIGTERM))
		},
	}
	for _, terminal := range []bool{false, true} {
		for _, nested := range []bool{false, true} {
			for sender, send := range senders {
				name := fmt.Sprint(sender, "-terminal-", terminal, "-nested-", nested)
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					script := lockedService
					if nested {
						script = fmt.Sprintf("exec %q lock %q inner-%s -- sh -c '%s'", result(os.Executable())(t), dir, name, script)
					}
					j := startLockJob(t, dir, name, terminal, script)
					j.await("service")
					send(j)
					j.expectSignals("TERM")
				})
			}
		}
	}
	t.Run("every process of the program is signalled", func(t *testing.T) { // as by pidof or start-stop-daemon --exec
		t.Parallel()
		j := startLockJob(t, dir, "program", false, lockedService)
		j.await("service")
		for _, pid := range withDescendants(t, j.cmd.Process.Pid) {
			if program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); program == result(os.Executable())(t) {
				noError(t, syscall.Kill(pid, syscall.SIGTERM))
			}
		}
		j.expectSignals("TERM")
	})
	t.Run("a message is sent by name", func(t *testing.T) {
		t.Parallel()
		j := startLockJob(t, dir, "message", false, `trap "echo USR1 >>signals" USR1; `+lockedService)
		j.await("service")
		j.signalByName(">service", syscall.SIGUSR1)
		j.expectSignals("USR1")
	})
	t.Run("copycat lock reports the signal late", func(t *testing.T) {
		t.Parallel()
		j := startLockJob(t, dir, "late", false, lockedService)
		j.await("service")
		noError(t, j.cmd.Process.Signal(syscall.SIGSTOP))
		senders["unit"](j)
		time.Sleep(4 * supervisor.SignalWindow) // stands for an overloaded machine
		noError(t, j.cmd.Process.Signal(syscall.SIGCONT))
		time.Sleep(2 * supervisor.SignalWindow) // signals that are pending together have no order
		j.expectSignals("TERM")
	})
	t.Run("the witness gets no CPU", func(t *testing.T) {
		t.Parallel()
		j := startLockJob(t, dir, "starved", false, lockedService)
		j.await("service")
		j.suspendWitness()
		for _, pid := range slices.Backward(withDescendants(t, j.cmd.Process.Pid)) { // in this order, the sender's speed does not matter
			_ = syscall.Kill(pid, syscall.SIGTERM) // a sleep may have ended
		}
		j.expectSignals("TERM")
	})
	t.Run("the script dies before its service", func(t *testing.T) {
		t.Parallel()
		j := startLockJob(t, dir, "wrapped", false, "sh -c '"+lockedService+"'; true")
		j.await("service")
		noError(t, j.cmd.Process.Signal(syscall.SIGHUP))
		j.expectSignals("HUP")
	})
}

func TestJobEndsWhenItIsStoppedByName(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cfg := config(t, "a")
	start(t, cfg)
	dir := cfg.CopyCatDataDir
	const step = `sh -c 'echo $$ >step; exec sleep 600'`
	for name, c := range map[string]struct{ word, script string }{
		"in-a-step":    {"nightly", step + "; true"},
		"after-exec":   {"nightly", "exec " + step},
		"a-shell-word": {"read", "exec " + step},
	} {
		for _, terminal := range []bool{false, true} {
			name := fmt.Sprint(name, "-terminal-", terminal)
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				j := startLockJob(t, dir, name, terminal, c.script+" # "+c.word)
				pid := j.await("step")
				j.signalByName(c.word, syscall.SIGTERM)
				pollUntil(t, "the end of the step", func() bool { return !processRuns(pid) })
				j.exitsWith(128 + int(syscall.SIGTERM))
				expect(t, 0, "free", "holders", dir, name)
			})
		}
	}
}

func TestLockAndProcessesOutsideItsJob(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cfg := config(t, "a")
	start(t, cfg)
	dir := cfg.CopyCatDataDir
	const daemon = `setsid sh -c 'echo $$ >daemon; exec sleep 600' </dev/null >/dev/null 2>&1 & until [ -s daemon ]; do sleep 0.05; done;`

	t.Run("the whole job is killed", func(t *testing.T) {
		j := startLockJob(t, dir, "killed", true, daemon+"wait")
		pid := j.await("daemon")
		noError(t, syscall.Kill(-j.cmd.Process.Pid, syscall.SIGKILL))
		j.exitsWith(-1)
		pollUntil(t, "the end of the step", func() bool { return !processRuns(pid) })
	})
	t.Run("a kept lock says why", func(t *testing.T) {
		j := startLockJob(t, dir, "kept", false, daemon+"exit 7")
		if said := j.await("said"); !strings.Contains(said, j.await("daemon")+` "sleep"`) || !strings.Contains(said, "-command-only") {
			t.Errorf("it has said %q", said)
		}
		noError(t, syscall.Kill(j.pid("daemon"), syscall.SIGKILL))
		j.exitsWith(7)
	})
	t.Run("command only", func(t *testing.T) {
		j := startLockJob(t, dir, "released", false, daemon+"exit 7", "-command-only")
		j.exitsWith(7)
		expect(t, 0, "free", "holders", dir, "released")
		if !processRuns(j.await("daemon")) {
			t.Fatal("the daemon has ended")
		}
		noError(t, syscall.Kill(j.pid("daemon"), syscall.SIGKILL))
	})
}

// startSupervised runs a script under a supervisor, without a lock.
func startSupervised(t *testing.T, script string, commandOnly bool, stderr *os.File) (lockJob, supervisor.Child) {
	t.Helper()
	j := lockJob{T: t, dir: t.TempDir(), cmd: exec.Command("sh", "-c", script)}
	j.cmd.Dir = j.dir
	if stderr != nil {
		j.cmd.Stderr = stderr
	}
	c := result(supervisor.Start(j.cmd, commandOnly))(t)
	t.Cleanup(func() {
		c.Signal(syscall.SIGKILL)
		_ = c.Wait() // it reports how the script has ended
	})
	return j, c
}

func TestSupervisorKillsWhileItsStandardErrorIsFull(t *testing.T) {
	long.Only(t)
	t.Parallel()
	r, w, err := os.Pipe()
	noError(t, err)
	defer func() { noError(t, r.Close(), w.Close()) }()
	// The file appears after the supervisor has tried to name the daemon.
	script := fmt.Sprintf(`yes >&2 & (sleep %.0f; echo $! >daemon) &`, 2*supervisor.ExplainAfter.Seconds())
	j, c := startSupervised(t, script, false, w)
	pid := j.await("daemon")
	c.Signal(syscall.SIGKILL)
	pollUntil(t, "the end of the daemon", func() bool { return !processRuns(pid) })
}

func TestCommandOnlyWaitsIfTheSignalReachesTheCommandFirst(t *testing.T) {
	long.Only(t)
	t.Parallel()
	j, c := startSupervised(t, "echo $$ >script; sh -c '"+lockedService+"'; true", true, nil)
	j.await("service")
	script := j.pid("script")
	noError(t, syscall.Kill(script, syscall.SIGTERM))
	defer func() { noError(t, os.WriteFile(filepath.Join(j.dir, "go"), nil, 0o600)) }()
	pollUntil(t, "the end of the script", func() bool { return syscall.Kill(script, 0) != nil })
	c.Signal(syscall.SIGTERM)
	j.await("signals")
	if !processRuns(strconv.Itoa(j.cmd.Process.Pid)) {
		t.Error("the supervisor has ended before the service")
	}
}

func TestLostHoldSparesAProcessThatIsAlreadyStopping(t *testing.T) {
	long.Only(t)
	t.Parallel()
	j, c := startSupervised(t, "sh -c '"+lockedService+"' & wait", false, nil) // a background job ignores SIGINT
	j.await("service")
	c.Signal(syscall.SIGINT)
	j.await("signals")
	c.Terminate()
	c.Signal(syscall.SIGHUP)
	pollUntil(t, "SIGHUP", func() bool { return strings.Contains(j.read("signals"), "HUP") })
	if got := j.read("signals"); got != "TERM\nHUP" {
		t.Errorf("the service has had %q, want SIGTERM once", got)
	}
}
