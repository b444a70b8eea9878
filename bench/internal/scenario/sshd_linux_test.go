//go:build system

package scenario

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/wan"
)

// sshNetwork is an emulated network with a real sshd on each host. The last data center is the office, where ssh runs.
// The servers have their own keys, configuration and users, and nothing of this machine's ssh is read or changed.
type sshNetwork struct {
	*wan.Net
	dir     string
	servers []*exec.Cmd // by host
}

// testUser is the only one who can log in. It is not root.
const testUser, testUID = "bench", 54321

// sshdScript runs in a mount namespace of its own. It adds two disks, too small for the program and for the nodes.
const sshdScript = `set -e
mount --bind "$1/passwd" /etc/passwd
mount -t tmpfs tmpfs /run
mkdir -m 755 /run/sshd /run/small
mount -t tmpfs -o size=1m,mode=777 tmpfs /run/small
mkdir -m 755 /run/tight
mount -t tmpfs -o size=200m,mode=777 tmpfs /run/tight
exec "$2" -D -e -f "$1/sshd_config"`

func newSSHNetwork(t *testing.T, c wanCase) *sshNetwork {
	needEmulation(t, wan.Namespaces)
	sshd, err := exec.LookPath("sshd")
	if err != nil {
		t.Skipf("needs sshd, which .ci/ssh provides: %v", err)
	}
	cfg := c.network(wan.Namespaces, false)
	office, between := len(cfg.Centers), cfg.Link
	cfg.Centers = append(cfg.Centers, wan.Center{Name: "office", Hosts: 1})
	cfg.Link = func(from, to int) wan.Link {
		if from == office || to == office {
			return wan.Link{Delay: 15 * time.Millisecond} // which must be in no figure
		}
		return between(from, to)
	}
	n := &sshNetwork{dir: openTempDir(t)}
	n.Net, err = wan.New(cfg)
	check(t, err)
	t.Cleanup(func() { check(t, n.Close()) })
	n.configure(t)
	for _, h := range n.Hosts() {
		cmd := exec.Command("sh", "-c", sshdScript, "sh", n.dir, sshd)
		// As the first process of a PID namespace, sshd takes with it the sessions whose connections a test has cut.
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}
		log, err := cmd.StderrPipe()
		check(t, err)
		check(t, h.Start(cmd))
		t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
		if line, _ := bufio.NewReader(log).ReadString('\n'); !strings.Contains(line, "listening") {
			t.Fatalf("sshd says %s", line)
		}
		go func() { _, _ = io.Copy(io.Discard, log) }()
		n.servers = append(n.servers, cmd)
	}
	return n
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openTempDir is one that testUser can use.
func openTempDir(t *testing.T) string {
	dir := t.TempDir()
	check(t, os.Chmod(filepath.Dir(dir), 0o755))
	check(t, os.Chown(dir, testUID, testUID))
	return dir
}

func (n *sshNetwork) configure(t *testing.T) {
	for _, key := range []string{"host_key", "user_key"} {
		check(t, exec.CommandContext(t.Context(), "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(n.dir, key)).Run())
	}
	hostKey, err := os.ReadFile(filepath.Join(n.dir, "host_key.pub"))
	check(t, err)
	for name, text := range map[string]string{
		"passwd":      fmt.Sprintf("root:x:0:0::/:/bin/false\nsshd:x:54320:54320::/:/bin/false\n%s:*:%d:%[2]d::DIR:/bin/sh\n", testUser, testUID),
		"known_hosts": "* " + string(hostKey),
		"sshd_config": "AddressFamily inet\nHostKey DIR/host_key\nAuthorizedKeysFile DIR/user_key.pub\nAllowUsers " + testUser +
			"\nStrictModes no\nUsePAM no\nPidFile none\nAuthenticationMethods publickey\n",
		"ssh_config": fmt.Sprintf("Host alias\nHostName %s\nHost *\nUser %s\n", n.Hosts()[1].Address, testUser) +
			"RequestTTY force\nRemoteCommand sh -l\nExitOnForwardFailure yes\nRemoteForward 22 127.0.0.1:8152\n" + // for interactive logins
			"IdentityFile DIR/user_key\nIdentityAgent none\nUserKnownHostsFile DIR/known_hosts\nUpdateHostKeys no\nBatchMode yes\nKexAlgorithms curve25519-sha256\n",
	} {
		check(t, os.WriteFile(filepath.Join(n.dir, name), []byte(strings.ReplaceAll(text, "DIR", n.dir)), 0o644))
	}
	self, err := os.Executable()
	check(t, err)
	check(t, os.Symlink(self, filepath.Join(n.dir, ownSystem)))
}

// flags name the first three hosts in each way that -host knows. The program is this test, which saves a build.
func (n *sshNetwork) flags(more ...string) []string {
	hosts, office := n.Hosts(), n.servers[len(n.servers)-1]
	return append([]string{
		"-ssh", fmt.Sprintf("nsenter -t %d -n ssh -F '%s/ssh_config'", office.Process.Pid, n.dir),
		"-system", filepath.Join(n.dir, ownSystem),
		"-host", fmt.Sprintf("berlin=%s@%s", testUser, hosts[0].Address),
		"-host", "são paulo; `true`=alias",
		"-host", fmt.Sprintf("tokyo=ssh://%s:22,%[1]s", hosts[2].Address),
	}, more...)
}

// leftovers lists the files in a directory, and the processes that work there, as all of a session do.
func leftovers(t *testing.T, dir string) []string {
	entries, err := os.ReadDir(dir)
	check(t, err)
	var left []string
	for _, e := range entries {
		left = append(left, e.Name())
	}
	links, err := filepath.Glob("/proc/[0-9]*/cwd")
	check(t, err)
	for _, link := range links {
		if target, _ := os.Readlink(link); strings.HasPrefix(target, dir) {
			left = append(left, filepath.Dir(link))
		}
	}
	return left
}
