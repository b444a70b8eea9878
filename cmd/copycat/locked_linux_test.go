package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/supervisor"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// lockJob is copycat lock with a script, in a session of its own. The script's working directory is dir.
type lockJob struct {
	*testing.T
	cmd      *exec.Cmd
	dir      string
	keyboard *os.File // nil without a terminal
}

func startLockJob(t *testing.T, dataDir, name string, terminal bool, script string, flags ...string) lockJob {
	t.Helper()
	j := lockJob{T: t, dir: t.TempDir()}
	args := slices.Concat([]string{"lock", "-label", t.Name(), "-ttl", "1m"}, flags, []string{dataDir, name, "--", "sh", "-c", script})
	j.cmd = exec.CommandContext(t.Context(), result(os.Executable())(t), args...)
	said := result(os.Create(filepath.Join(j.dir, "said")))(t)
	t.Cleanup(func() { noError(t, said.Close()) })
	j.cmd.Stderr = said
	j.cmd.Dir, j.cmd.Env = j.dir, append(os.Environ(), asCommand+"=1")
	j.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: terminal, Ctty: 1}
	result(j.cmd.StdinPipe())(t)
	if terminal {
		var err error
		if j.keyboard, err = os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0); err != nil {
			if os.Getenv("CI") != "" {
				t.Fatal("no pseudo-terminals:", err)
			}
			t.Skip("no pseudo-terminals:", err)
		}
		fd := int(j.keyboard.Fd())
		noError(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
		screen := result(os.OpenFile(fmt.Sprint("/dev/pts/", result(unix.IoctlGetUint32(fd, unix.TIOCGPTN))(t)), os.O_RDWR|syscall.O_NOCTTY, 0))(t)
		t.Cleanup(func() { noError(t, screen.Close(), j.keyboard.Close()) })
		j.cmd.Stdout = screen
	}
	noError(t, j.cmd.Start())
	return j
}

func (j lockJob) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(j.dir, name))
	return strings.TrimSpace(string(text))
}

func (j lockJob) await(name string) string {
	j.Helper()
	pollUntil(j.T, "the file "+name, func() bool { return j.read(name) != "" })
	return j.read(name)
}

func (j lockJob) exitsWith(code int) {
	j.Helper()
	if err := j.cmd.Wait(); j.cmd.ProcessState.ExitCode() != code {
		j.Fatalf("copycat lock: %v, want exit code %d", err, code)
	}
}

func processRuns(pid string) bool {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	return err == nil && !bytes.Contains(stat, []byte(") Z "))
}

func TestLockOutlastsAllDescendants(t *testing.T) {
	long.Only(t)
	t.Parallel()
	cfg := config(t, "a")
	start(t, cfg)
	dir := cfg.CopyCatDataDir
	// The worker is an orphan in a session of its own. After SIGTERM it runs until the test lets it go.
	const worker = `(setsid sh -c 'trap "echo yes >stopping" TERM; echo $$ >worker; until [ -e go ]; do sleep 0.05; done' &);`
	for _, terminal := range []bool{false, true} {
		for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGKILL, 0} {
			name := fmt.Sprint("terminal-", terminal, "-signal-", int(s))
			t.Run(name, func(t *testing.T) {
				script, code := worker+`echo $$ >script; exec sleep 600`, supervisor.SignalCode(s)
				if s == 0 {
					script, code = worker+`echo $$ >script; exit 7`, 7
				}
				j := startLockJob(t, dir, name, terminal, script)
				pid, scriptPID := j.await("worker"), j.await("script")
				noError(t, j.cmd.Process.Signal(s))
				pollUntil(t, "the end of the script", func() bool { return !processRuns(scriptPID) })
				if s == syscall.SIGKILL {
					j.exitsWith(-1)
					pollUntil(t, "the end of the worker", func() bool { return !processRuns(pid) })
					return
				}
				if s != 0 {
					j.await("stopping")
				}
				expect(t, exitLocked, "already locked", "lock", "-wait", "0", dir, name, "--", "true")
				noError(t, os.WriteFile(filepath.Join(j.dir, "go"), nil, 0o600))
				j.exitsWith(code)
				expect(t, 0, "free", "holders", dir, name)
			})
		}
	}

	t.Run("keyboard", func(t *testing.T) {
		j := startLockJob(t, dir, "keyboard", true, `trap 'echo int >>signals' INT; trap 'exit 3' TERM; read line </dev/tty; echo "$line" >typed; while :; do sleep 0.05; done`)
		result(j.keyboard.WriteString("hello\n"))(t)
		j.await("typed")
		result(j.keyboard.WriteString("\x03"))(t)
		j.await("signals")
		noError(t, j.cmd.Process.Signal(syscall.SIGTERM))
		j.exitsWith(3)
		if j.read("typed") != "hello" || j.read("signals") != "int" {
			t.Errorf("the script has read %q, and got the signals %q", j.read("typed"), j.read("signals"))
		}
	})

	t.Run("waiting", func(t *testing.T) {
		holder := startLockJob(t, dir, "busy", false, `echo yes >holds; exec sleep 600`)
		holder.await("holds")
		waits := func() bool { return strings.Contains(expect(t, 0, "holds", "holders", dir, "busy"), "waits") }
		for _, s := range supervisor.ExitSignals() {
			j := startLockJob(t, dir, "busy", false, "true")
			pollUntil(t, "the waiter", waits)
			noError(t, j.cmd.Process.Signal(s))
			j.exitsWith(supervisor.SignalCode(s.(syscall.Signal)))
			if waits() {
				t.Fatalf("%v has left the claim", s)
			}
		}
		noError(t, holder.cmd.Process.Signal(syscall.SIGTERM))
		holder.exitsWith(supervisor.SignalCode(syscall.SIGTERM))
	})
}

func TestCommandReachesALongPathWithoutATemporaryDirectory(t *testing.T) {
	cfg := config(t, "a")
	cfg.CopyCatDataDir = filepath.Join(cfg.CopyCatDataDir, strings.Repeat("volume-", 20))
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "absent"))
	cc := start(t, cfg)
	expect(t, 0, cc.Status().NodeID, "status", cfg.CopyCatDataDir)
	noError(t, os.WriteFile(filepath.Join(cfg.CopyCatDataDir, "status.addr"), []byte("/proc/0/fd/3/status.sock\n"), 0o600)) // as seen from another container
	expect(t, 0, cc.Status().NodeID, "status", cfg.CopyCatDataDir)
	cc.Shutdown()
	if _, err := os.Stat(filepath.Join(cfg.CopyCatDataDir, "status.sock")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the socket after Shutdown: %v", err)
	}
}
