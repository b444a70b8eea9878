package main

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

// expectPrivate fails if the group or others may use anything below dir. A closed directory protects what is in it,
// such as the files of Badger, which chooses its own modes.
func expectPrivate(t *testing.T, dir string) {
	t.Helper()
	noError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		info, err := entry.Info()
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		if err == nil && entry.IsDir() && entry.Name() == "cold" {
			return fs.SkipDir
		}
		return err
	}))
}

func TestFilesAreForTheirOwnerAlone(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	root := t.TempDir()
	dir, file := filepath.Join(root, "node"), filepath.Join(root, "backup")
	cc := start(t, &copycat.Config{CopyCatDataDir: dir, Profile: copycat.Local})
	expect(t, 0, "", "create", dir, "map", "payroll")
	expect(t, 0, "", "put", dir, "payroll", "alice", "123")
	expect(t, 0, "", "backup", dir, file)
	cc.Shutdown()
	expect(t, 0, "", "restore", file, filepath.Join(root, "restored"))
	expectPrivate(t, root)
}

// asNobody returns a function that prepares the command for another user, and a directory that this user can read.
func asNobody(t *testing.T) (command func(args ...string) *exec.Cmd, dir string) {
	const nobody = 65534
	dir, err := os.MkdirTemp("", "nobody") // only this user may enter the parent of t.TempDir
	noError(t, err)
	t.Cleanup(func() { noError(t, os.RemoveAll(dir)) })
	if err := os.Chown(dir, nobody, nobody); err != nil || os.Geteuid() != 0 {
		t.Skipf("needs root, to run a process as another user: %v", err)
	}
	self, err := os.ReadFile("/proc/self/exe")
	noError(t, err)
	program := filepath.Join(dir, "copycat")
	syscall.ForkLock.RLock() // a child that inherited the open file would make it busy
	err = os.WriteFile(program, self, 0o700)
	syscall.ForkLock.RUnlock()
	noError(t, err)
	noError(t, os.Chown(program, nobody, nobody))
	return func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), asCommand+"=1", "COPYCAT_PROFILE=local", "XDG_CONFIG_HOME="+filepath.Join(dir, "config"))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		_, err := cmd.StdinPipe()
		noError(t, err)
		return cmd
	}, dir
}

// serveAs starts a node, and waits until it is ready.
func serveAs(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	out, err := cmd.StdoutPipe()
	noError(t, err)
	cmd.Stderr = t.Output()
	noError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatalf("%v has not started: %v", cmd.Args, err)
	}
}

func TestAnotherUserJoinsOnlyOnPurpose(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	nobody, _ := asNobody(t)
	join := func(dir string, c copycat.Config, flags ...string) *exec.Cmd {
		c.CopyCatDataDir, c.Profile = t.TempDir(), copycat.Local
		peer := start(t, &c).Status().GossipAddress
		return nobody(append([]string{"serve", "-dir", dir, "-port", "0", "-gossip-port", "0", "-non-voting", "-peers", peer}, flags...)...)
	}
	for name, c := range map[string]struct {
		cmd  *exec.Cmd
		want string
	}{
		"the dialer refuses":    {join("a", copycat.Config{Insecure: true}, "-join-timeout", "1s"), "its user's key"},
		"each has its own key":  {join("d", copycat.Config{}, "-join-timeout", "1s"), "different users"},
		"the listener refuses":  {join("b", copycat.Config{}, "-join-timeout", "1s", "-insecure"), copycat.ErrNoCluster.Error()},
		"a single port refuses": {join("c", copycat.Config{SinglePort: true}, "-join-timeout", "1s", "-insecure"), copycat.ErrNoCluster.Error()},
	} {
		if out, err := c.cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), c.want) {
			t.Errorf("%s: %v, want %q in:\n%s", name, err, c.want, out)
		}
	}
	serveAs(t, join("open", copycat.Config{Insecure: true}, "-insecure"))
	serveAs(t, join("keyed", copycat.Config{ClusterKey: make([]byte, 32)}, "-cluster-key", strings.Repeat("0", 64)))
}

func TestRemoteCommandOfAnotherUserNamesTheCause(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	nobody, dir := asNobody(t)
	noError(t, nobody("certs", "certs", "a=127.0.0.1").Run())
	certs := filepath.Join(dir, "certs", "a")
	cc := start(t, &copycat.Config{CopyCatDataDir: t.TempDir(), Profile: copycat.Local, TLS: tlsOf(t, certs)})
	noError(t, cc.WaitHealthy(t.Context()))
	address := cc.Status().CopyCatAddress
	expect(t, 0, "healthy", "status", "-tls-dir", certs, address)
	if out, err := nobody("status", "-tls-dir", certs, address).CombinedOutput(); err == nil || !strings.Contains(string(out), "its own user") {
		t.Errorf("%v, want the cause in:\n%s", err, out)
	}
}

// Under Kubernetes' fsGroup, a volume belongs to root and the pod's group. The node may write to it, but not change it.
func TestVolumeOfRootAndAGroup(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	nobody, dir := asNobody(t)
	volume := func(name string) string {
		path := filepath.Join(dir, name)
		noError(t, os.Mkdir(path, 0o700))
		noError(t, os.Chown(path, 0, int(nobody().SysProcAttr.Credential.Gid)))
		noError(t, os.Chmod(path, 0o775|fs.ModeSetgid))
		return path
	}
	data, restored := volume("data"), volume("restored")
	serveAs(t, nobody("serve", "-dir", data, "-port", "0", "-gossip-port", "0"))
	for _, args := range [][]string{{"create", data, "map", "payroll"}, {"backup", data, "backup"}, {"restore", "backup", restored}} {
		if out, err := nobody(args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	expectPrivate(t, restored)
	serveAs(t, nobody("serve", "-dir", restored, "-port", "0", "-gossip-port", "0"))
}
