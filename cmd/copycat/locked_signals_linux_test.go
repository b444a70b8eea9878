package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
)

// diesOfInterrupt checks what a shell looks at to end its loop, and reports as status 130.
func (j lockJob) diesOfInterrupt() {
	j.Helper()
	err := j.cmd.Wait()
	if status := j.cmd.ProcessState.Sys().(syscall.WaitStatus); !status.Signaled() || status.Signal() != syscall.SIGINT {
		j.Fatalf("copycat lock: %v, want an end by SIGINT", err)
	}
}

func (j lockJob) typeCtrlC() { result(j.keyboard.WriteString("\x03"))(j.T) }

func TestLockEndsAfterCtrlCAsItsCommandDoes(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cfg := config(t, "a")
	start(t, cfg)
	dir := cfg.CopyCatDataDir
	const sleeper = `echo $$ >script; exec sleep 600`
	startSleeper := func(t *testing.T, name, script string) lockJob {
		j := startLockJob(t, dir, name, true, script)
		pid := j.pid("script")
		pollUntil(t, "sleep runs", func() bool { // a shell can lose a signal just before its exec
			return processField(pid, "Name") == "sleep"
		})
		return j
	}

	for name, script := range map[string]string{
		"plain":  sleeper,
		"nested": fmt.Sprintf("exec %q lock %q inner -- sh -c '%s'", result(os.Executable())(t), dir, sleeper),
	} {
		t.Run(name, func(t *testing.T) {
			j := startSleeper(t, name, script)
			j.typeCtrlC()
			j.diesOfInterrupt()
			expect(t, 0, "free", "holders", dir, name)
		})
	}
	t.Run("the command handles it", func(t *testing.T) {
		j := startLockJob(t, dir, "handled", true, `trap 'exit 130' INT; echo $$ >script; while :; do sleep 0.05; done`)
		j.await("script")
		j.typeCtrlC()
		j.exitsWith(130)
	})
	t.Run("waiting", func(t *testing.T) {
		holder := startSleeper(t, "busy", sleeper)
		waits := func() bool { return strings.Contains(expect(t, 0, "holds", "holders", dir, "busy"), "waits") }
		j := startLockJob(t, dir, "busy", true, "true")
		pollUntil(t, "the waiter", waits)
		j.typeCtrlC()
		j.diesOfInterrupt()
		if waits() {
			t.Error("Ctrl-C has left the claim")
		}
		noError(t, holder.cmd.Process.Signal(syscall.SIGINT)) // a program that signals copycat alone gets an exit code
		holder.exitsWith(130)
	})
}

func TestUserSignalsReachTheCommandOnce(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cfg := config(t, "a")
	start(t, cfg)
	dir := cfg.CopyCatDataDir
	const service = `for s in USR1 USR2; do trap "echo $s >>signals" $s; done;` + lockedService

	for _, terminal := range []bool{false, true} {
		for sender, sign := range map[string]int{"process": 1, "group": -1} {
			name := fmt.Sprint(sender, "-terminal-", terminal)
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				j := startLockJob(t, dir, name, terminal, service)
				j.await("service")
				noError(t, syscall.Kill(sign*j.cmd.Process.Pid, syscall.SIGUSR1))
				j.await("signals")
				noError(t, syscall.Kill(sign*j.cmd.Process.Pid, syscall.SIGTERM))
				pollUntil(t, "SIGTERM", func() bool { return strings.Contains(j.read("signals"), "TERM") })
				j.expectSignals("USR1 TERM")
			})
		}
	}
	t.Run("it is no request to stop", func(t *testing.T) {
		t.Parallel()
		j := startLockJob(t, dir, "reload", false, `sleep 600 </dev/null >/dev/null 2>&1 & echo $! >daemon;`+service, "-command-only")
		j.await("service")
		noError(t, j.cmd.Process.Signal(syscall.SIGUSR2))
		if got := j.await("signals"); got != "USR2" {
			t.Errorf("the service has had %q", got)
		}
		noError(t, os.WriteFile(filepath.Join(j.dir, "go"), nil, 0o600))
		j.exitsWith(0)
		if !processRuns(j.await("daemon")) {
			t.Fatal("the signal has ended a descendant")
		}
		noError(t, syscall.Kill(j.pid("daemon"), syscall.SIGKILL))
	})
}
