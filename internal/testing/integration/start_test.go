//go:build system

package integration

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/testing/nodetest"
	"github.com/copycat-replication/copycat/wal"
)

// refused wants NewCopyCat to fail, and returns the error.
func refused(t testing.TB, cfg *copycat.Config, want error) error {
	t.Helper()
	cc, err := newNode(t, cfg)
	if err == nil {
		cc.Shutdown()
	}
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
	return err
}

// works starts a node and has one proposal come back.
func works(t testing.TB, cfg *copycat.Config) copycat.CopyCat {
	t.Helper()
	cc := start(t, cfg)
	l := newList(t, cc, sampleID)
	before := len(l.All())
	l.Propose <- []byte("works")
	l.Wait("the proposal", func(lines []string) bool { return len(lines) > before && lines[len(lines)-1] == "works" })
	close(l.Propose)
	<-l.Done
	return cc
}

func TestDirectoryIsAFile(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "")
	for _, dir := range []string{"file", "file/below"} {
		if err := os.WriteFile(filepath.Join(cfg.CopyCatDataDir, "file"), []byte("precious"), 0o600); err != nil {
			t.Fatal(err)
		}
		c := *cfg
		c.CopyCatDataDir = filepath.Join(cfg.CopyCatDataDir, dir)
		if err := refused(t, &c, copycat.ErrDataDir); !strings.Contains(err.Error(), c.CopyCatDataDir) {
			t.Errorf("%v does not name the directory", err)
		}
	}
	if data, err := os.ReadFile(filepath.Join(cfg.CopyCatDataDir, "file")); err != nil || string(data) != "precious" {
		t.Errorf("the file holds %q, %v", data, err)
	}
}

// TestPortInUse takes one port after the other, and wants an error that names
// the address, everything let go of, and a node that then works on the same
// directory.
func TestPortInUse(t *testing.T) {
	t.Parallel()
	for _, which := range []string{"CopyCatPort", "GossipPort over TCP", "GossipPort over UDP"} {
		t.Run(which, func(t *testing.T) {
			t.Parallel()
			cfg := testConfig(t, "")
			cfg.Hostname = nodetest.OwnHost()
			var taken, other int
			var release func() error
			if which == "GossipPort over UDP" {
				c, err := onLowPort(cfg.Hostname, func(a string) (net.PacketConn, error) { return net.ListenPacket("udp", a) })
				if err != nil {
					t.Fatal(err)
				}
				taken, release = c.LocalAddr().(*net.UDPAddr).Port, c.Close
			} else {
				l, err := onLowPort(cfg.Hostname, func(a string) (net.Listener, error) { return net.Listen("tcp", a) })
				if err != nil {
					t.Fatal(err)
				}
				taken, release = l.Addr().(*net.TCPAddr).Port, l.Close
			}
			other = freePort(t, cfg.Hostname)
			if which == "CopyCatPort" {
				cfg.CopyCatPort, cfg.GossipPort = taken, other
			} else {
				cfg.CopyCatPort, cfg.GossipPort = other, taken
			}
			err := refused(t, cfg, copycat.ErrAddressInUse)
			if want := fmt.Sprintf("%s:%d", cfg.Hostname, taken); !strings.Contains(err.Error(), want) {
				t.Errorf("%v does not name %s", err, want)
			}
			mustBeFree(t, fmt.Sprintf("%s:%d", cfg.Hostname, other))
			mustBeClosed(t, cfg.CopyCatDataDir)
			if err := release(); err != nil {
				t.Fatal(err)
			}
			works(t, cfg)
		})
	}
}

// mustBeClosed wants no file below dir open or mapped by this process.
func mustBeClosed(t testing.TB, dir string) {
	t.Helper()
	if s := simulationOf(t); s != nil {
		if open := s.directory(dir).disk.OpenFiles(); len(open) > 0 {
			t.Errorf("still open: %v", open)
		}
		return
	}
	fds, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Logf("open files not checked: %v", err)
		return
	}
	for _, fd := range fds {
		// A descriptor that was closed meanwhile is another test's.
		if name, err := os.Readlink("/proc/self/fd/" + fd.Name()); err == nil && strings.HasPrefix(name, dir+"/") {
			t.Errorf("still open: %s", name)
		}
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(maps)) {
		if strings.Contains(line, dir+"/") {
			t.Errorf("still mapped: %s", strings.TrimSpace(line))
		}
	}
}

func TestDirectoryLockedInProcess(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "")
	cc := start(t, cfg)
	err := refused(t, cfg, copycat.ErrLocked)
	if !errors.Is(err, copycat.ErrDataDir) || !strings.Contains(err.Error(), cfg.CopyCatDataDir) {
		t.Errorf("%v is no ErrDataDir that names the directory", err)
	}
	if !strings.Contains(err.Error(), "this one") {
		t.Errorf("%v speaks of another process alone, and it is this one that has the directory", err)
	}
	l := newList(t, cc, sampleID)
	l.Propose <- []byte("unharmed")
	l.WaitFor(1)
	cc.Shutdown()
	<-l.Done
	works(t, cfg)
}

func TestDirectoryLockedByAnotherProcess(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), holdDirEnv+"="+cfg.CopyCatDataDir)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil || line != "ready\n" {
		t.Errorf("the other process says %q, %v", line, err)
	}
	if _, err := copycat.NewCopyCat(cfg); !errors.Is(err, copycat.ErrLocked) || !errors.Is(err, copycat.ErrDataDir) {
		t.Errorf("got %v, want ErrLocked in ErrDataDir", err)
	}
	if err := in.Close(); err != nil {
		t.Error(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("the other process: %v", err)
	}
	works(t, cfg)
}

// TestIdentityMissing wants a log without an identity refused: a new identity
// would vote with an old one's log.
func TestIdentityMissing(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "")
	works(t, cfg).Shutdown()
	file := filepath.Join(cfg.CopyCatDataDir, datadir.IdentityFile)
	if err := os.Rename(file, file+".away"); err != nil {
		t.Fatal(err)
	}
	if err := refused(t, cfg, copycat.ErrDataDir); !strings.Contains(err.Error(), datadir.IdentityFile) {
		t.Errorf("%v does not name %s", err, datadir.IdentityFile)
	}
	if err := os.Rename(file+".away", file); err != nil {
		t.Fatal(err)
	}
	works(t, cfg)
}

// TestIdentityUnreadable changes node.json into what this version cannot read.
// The file must be left as it is, and the directory unlocked.
func TestIdentityUnreadable(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, old, new string
		want           error
	}{
		{"newer format", `"version": 1`, `"version": 2`, copycat.ErrNewerFormat},
		{"no format", `"version": 1`, `"version": 0`, copycat.ErrDataDir},
		{"no JSON", `{`, `[`, copycat.ErrDataDir},
		{"malformed node", `"node_id": "0`, `"node_id": "?`, copycat.ErrMalformedID},
		{"no node", `"node_id"`, `"else"`, copycat.ErrMalformedID},
		{"zero node", `"node_id": "`, `"node_id": "00000000000000000000000000", "was": "`, copycat.ErrMalformedID},
		{"zero cluster", `"cluster_id": "`, `"cluster_id": "00000000000000000000000000", "was": "`, copycat.ErrMalformedID},
		{"malformed cluster", `"cluster_id": "0`, `"cluster_id": "?`, copycat.ErrMalformedID},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			cfg := testConfig(t, "")
			start(t, cfg).Shutdown()
			file := filepath.Join(cfg.CopyCatDataDir, datadir.IdentityFile)
			good, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			bad := strings.Replace(string(good), c.old, c.new, 1)
			if bad == string(good) {
				t.Fatalf("nothing to change in %s", good)
			}
			if err := os.WriteFile(file, []byte(bad), 0o600); err != nil {
				t.Fatal(err)
			}
			err = refused(t, cfg, c.want)
			if !errors.Is(err, copycat.ErrDataDir) || !strings.Contains(err.Error(), datadir.IdentityFile) {
				t.Errorf("%v is no ErrDataDir that names %s", err, datadir.IdentityFile)
			}
			if now, err := os.ReadFile(file); err != nil || string(now) != bad {
				t.Errorf("the file was changed to %q, %v", now, err)
			}
			if err := os.WriteFile(file, good, 0o600); err != nil {
				t.Fatal(err)
			}
			works(t, cfg)
		})
	}
}

// TestAbandonedStart wants a crash between the making of the directory's
// identity and everything else to be harmless.
func TestAbandonedStart(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "")
	if err := os.WriteFile(filepath.Join(cfg.CopyCatDataDir, datadir.IdentityFile+".new"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	works(t, cfg)
}

// TestLogIsGone wants a directory without the log that it had to be refused, each time, until
// the log is back, or what else there was of the replicas is removed as well; and nothing
// of that to be swept away meanwhile.
func TestLogIsGone(t *testing.T) {
	t.Parallel()
	t.Run("before the first snapshot", func(t *testing.T) {
		t.Parallel()
		testLogIsGone(t, testConfig(t, ""), func(string) {})
	})
	t.Run("with snapshots, and the log's directory is there", func(t *testing.T) {
		t.Parallel()
		cfg := testConfig(t, "")
		kept := filepath.Join(cfg.CopyCatDataDir, "snapshots", "00000000000000ff")
		testLogIsGone(t, cfg, func(logs string) {
			if err := errors.Join(os.MkdirAll(kept, 0o700), os.Mkdir(logs, 0o700), os.WriteFile(filepath.Join(logs, "FORMAT"), nil, 0o600)); err != nil {
				t.Fatal(err)
			}
		})
		if _, err := os.Stat(kept); err == nil {
			t.Error("the test did not remove all of it")
		}
	})
	t.Run("with a cold store", func(t *testing.T) { // which would be swept
		t.Parallel()
		testLogIsGone(t, testConfig(t, ""), func(logs string) {
			cold, format := filepath.Join(logs, "cold"), filepath.Join(logs, "..", "elsewhere", "FORMAT")
			if err := errors.Join(os.MkdirAll(cold, 0o700), os.WriteFile(filepath.Join(cold, "MANIFEST"), nil, 0o600), os.Link(format, filepath.Join(logs, "FORMAT"))); err != nil {
				t.Fatal(err)
			}
		})
	})
	t.Run("a segment that is still being copied", func(t *testing.T) {
		t.Parallel()
		cfg := testConfig(t, "")
		testLogIsGone(t, cfg, func(logs string) {
			if err := errors.Join(os.Mkdir(logs, 0o700), os.WriteFile(filepath.Join(logs, ".0000000000000007.seg.Ab12Cd"), nil, 0o600)); err != nil {
				t.Fatal(err)
			}
		})
	})
}

func testLogIsGone(t *testing.T, cfg *copycat.Config, leave func(logs string)) {
	works(t, cfg).Shutdown()
	logs, away := filepath.Join(cfg.CopyCatDataDir, "wal"), filepath.Join(cfg.CopyCatDataDir, "elsewhere")
	if err := os.Rename(logs, away); err != nil {
		t.Fatal(err)
	}
	leave(logs)
	for range 2 {
		if err := refused(t, cfg, copycat.ErrDataDir); !strings.Contains(err.Error(), "no log in") {
			t.Errorf("%v does not say that the log is gone", err)
		}
	}
	if err := errors.Join(os.RemoveAll(logs), os.Rename(away, logs)); err != nil {
		t.Fatal(err)
	}
	works(t, cfg).Shutdown()
	for _, dir := range []string{"wal", "snapshots"} {
		if err := os.RemoveAll(filepath.Join(cfg.CopyCatDataDir, dir)); err != nil {
			t.Fatal(err)
		}
	}
	start(t, cfg)
}

// TestNewerLog wants a log of a newer format to be refused by the documented
// error, and to be left alone.
func TestNewerLog(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "")
	works(t, cfg).Shutdown()
	file := filepath.Join(cfg.CopyCatDataDir, "wal", "FORMAT")
	good, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	newer := slices.Clone(good)
	newer[8]++ // the major version; the checksum is the last thing in the file
	end := len(newer) - 4
	binary.LittleEndian.PutUint32(newer[end:], crc32.Checksum(newer[:end], crc32.MakeTable(crc32.Castagnoli)))
	if err := os.WriteFile(file, newer, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := refused(t, cfg, copycat.ErrNewerFormat); !errors.Is(err, copycat.ErrDataDir) || !strings.Contains(err.Error(), "version 2") {
		t.Errorf("%v is no ErrDataDir that names the version", err)
	}
	if now, err := os.ReadFile(file); err != nil || !slices.Equal(now, newer) {
		t.Errorf("the file was changed, %v", err)
	}
	if err := os.WriteFile(file, good, 0o600); err != nil {
		t.Fatal(err)
	}
	works(t, cfg)
}

// TestStatusWaitsForNoDisk has the disk hold up the writing of the peers'
// addresses: Status tells all the same.
func TestStatusWaitsForNoDisk(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		disk, held, release := memfs.New(), make(chan struct{}, 16), make(chan struct{})
		cfg := testConfig(t, "")
		cfg.CopyCatDataDir = "data"
		cc, err := startIn(t, cfg, node.Environment{FS: disk, Cold: wal.NewMemCold()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cc.Shutdown)
		t.Cleanup(sync.OnceFunc(func() { close(release) }))
		disk.SetFault(func(op memfs.Op, name string, _, _ int64) error {
			if op == memfs.OpSync && strings.Contains(name, datadir.IdentityFile) {
				held <- struct{}{}
				<-release
			}
			return nil
		})
		other := make(chan copycat.CopyCat, 1)
		go func() {
			cc, err := newNode(t, testConfig(t, "", cc.Status().GossipAddress))
			if err != nil {
				t.Error(err)
			}
			other <- cc
		}()
		if cc := <-other; cc != nil {
			t.Cleanup(cc.Shutdown)
		}
		<-held
		told := make(chan copycat.Status, 1)
		go func() { told <- cc.Status() }()
		select {
		case s := <-told:
			if s.NodeID == "" || s.ClusterID == "" {
				t.Errorf("status %+v", s)
			}
		case <-time.After(2 * time.Minute):
			t.Fatal("Status waits for the disk")
		}
	})
}

// TestWorkingDirectoryChanges starts a node on a relative path, and changes the
// working directory: its files stay where they were, and the next start has all.
// It does not run beside other tests, since the working directory is the process's.
func TestWorkingDirectoryChanges(t *testing.T) {
	cfg := testConfig(t, "")
	cfg.SnapshotEntries = 10
	t.Chdir(cfg.CopyCatDataDir)
	cfg.CopyCatDataDir = "data"
	cc := start(t, cfg)
	elsewhere := t.TempDir()
	t.Chdir(elsewhere)
	l := newList(t, cc, sampleID)
	const n = 50
	for i := range n {
		l.Propose <- fmt.Append(nil, i)
	}
	l.WaitFor(n)
	waitStatus(t, cc, "a snapshot", func(s copycat.Status) bool {
		st, ok := structure(s, sampleID)
		return ok && st.Snapshot > 0
	})
	dir := cc.Status().DataDir
	if !filepath.IsAbs(dir) {
		t.Errorf("Status().DataDir is %q", dir)
	}
	cc.Shutdown()
	<-l.Done
	if names, err := os.ReadDir(elsewhere); err != nil || len(names) > 0 {
		t.Errorf("files in another directory: %v, %v", names, err)
	}
	cfg.CopyCatDataDir = dir
	l = newList(t, start(t, cfg), sampleID)
	l.WaitFor(n)
}

// TestStartOnAFailingDisk fails each operation of a first start on the disk, one at a time. If
// the node does not start, the error has the cause and the directory, and no file stays
// open. The next start works, also when power fails before.
func TestStartOnAFailingDisk(t *testing.T) {
	long.Only(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		errDisk := errors.New("no such luck")
		cfg := testConfig(t, "")
		cfg.CopyCatDataDir = "data"
		for nth, more := int64(1), true; more; nth++ {
			disk, cold, failed := memfs.New(), wal.NewMemCold(), ""
			var ops atomic.Int64
			disk.SetFault(func(op memfs.Op, name string, _, _ int64) error {
				if ops.Add(1) != nth {
					return nil
				}
				failed = fmt.Sprintf("%s %s, operation %d", op, name, nth)
				return errDisk
			})
			cc, err := startIn(t, cfg, node.Environment{FS: disk, Cold: cold})
			more = ops.Load() >= nth
			if err == nil {
				cc.Shutdown()
			} else if !errors.Is(err, errDisk) || !strings.Contains(err.Error(), "data") {
				t.Errorf("%s: %v", failed, err)
			}
			disk.SetFault(nil)
			if open := disk.OpenFiles(); len(open) > 0 {
				t.Errorf("%s: left open: %v", failed, open)
			}
			if cc, err = startIn(t, cfg, node.Environment{FS: disk.CrashClone(memfs.LoseAll), Cold: cold}); err != nil {
				t.Errorf("%s: the next start: %v", failed, err)
				continue
			}
			cc.Shutdown()
		}
	})
}

// TestSingleNode is the embedded default: a lone node works at once.
func TestSingleNode(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t, "here")
	cc := start(t, cfg)
	l := newList(t, cc, sampleID)
	for i := range 100 {
		l.Propose <- fmt.Append(nil, i)
	}
	l.WaitFor(100)
	cc.Shutdown()
	<-l.Done
	if errs := l.Errors(); len(errs) > 0 {
		t.Errorf("errors: %v", errs)
	}
	cc = start(t, cfg)
	l = newList(t, cc, sampleID)
	l.WaitFor(100)
	for i, line := range l.All() {
		if line != fmt.Sprint(i) {
			t.Fatalf("line %d is %q after the restart", i, line)
		}
	}
	close(l.Propose)
	<-l.Done
}
