package wal

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/vfs"
)

const (
	volumeVariable, leaveVariable = "COPYCAT_TEST_VOLUME", "COPYCAT_TEST_LEAVE"
	crashEntries, crashEntryBytes = 260, 200 << 10 // three memtables
)

// openOnVolume opens a log that believes in free space, as it does when the disk fills just after its last check.
func openOnVolume(t *testing.T, volume string) *rig {
	t.Helper()
	disk := new(roomyFS)
	disk.free.Store(1 << 30)
	o := Options{FS: disk, Dir: filepath.Join(volume, "wal"), SegmentSize: 4 << 20, HotBytes: 4 << 20, CacheBytes: 1, ReserveBytes: 1}
	l, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	return &rig{t: t, opts: o, log: l}
}

// moveColdOnAFillingDisk moves a log to the cold store. Once Badger has a table, another file takes all
// space but leave bytes before each step.
func moveColdOnAFillingDisk(t *testing.T, volume string, leave int64) {
	t.Helper()
	r := openOnVolume(t, volume)
	g := r.group()
	for i := uint64(1); i <= crashEntries; i++ {
		r.must(Update{Group: g, Entries: entries(g, i, i, 1, crashEntryBytes), HardState: hard(1, 1, i)})
	}
	other, err := os.Create(filepath.Join(volume, "other"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = other.Close() }() // the disk is full on purpose
	var taken int64
	// SIGBUS ends this loop. The pause paces the filling, and the limit ends an attempt that has missed the race.
	for began := time.Now(); time.Since(began) < 20*time.Second; time.Sleep(time.Millisecond) {
		free, _ := vfs.OS{}.Free(volume)
		if own, n := r.log.cold.badger.Load(), int64(free)-leave; own != nil && (*own).tableBytes() > 0 && syscall.Fallocate(int(other.Fd()), 0, taken, n) == nil {
			taken += n
		}
		_, _ = r.log.Reclaim() // its own writes may find the disk full too
	}
}

// TestRestartAfterSIGBUS: Badger writes through memory maps in its own goroutines, so a disk that fills under
// them ends the process. With space again, the log opens with every entry, and goes on moving them.
func TestRestartAfterSIGBUS(t *testing.T) {
	if volume := os.Getenv(volumeVariable); volume != "" {
		leave, _ := strconv.ParseInt(os.Getenv(leaveVariable), 10, 64)
		moveColdOnAFillingDisk(t, volume, leave)
		return
	}
	long.Only(t)
	t.Parallel()
	for name, leave := range map[string]int{"under the memtable's log": 1 << 20, "under a table": 7 << 20} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The filling must win a race against Badger's writes.
			var out []byte
			for range 8 {
				if out = fillAndRestart(t, leave); bytes.Contains(out, []byte("SIGBUS")) {
					return
				}
			}
			t.Errorf("no process has died of SIGBUS, so docs/limits.md may be outdated:\n%s", out)
		})
	}
}

// fillAndRestart runs moveColdOnAFillingDisk in a process, checks the log that it leaves, and returns its output.
func fillAndRestart(t *testing.T, leave int) []byte {
	t.Helper()
	volume := t.TempDir()
	if err := syscall.Mount("tmpfs", volume, "tmpfs", 0, "size=256m"); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatalf("a small file system cannot be mounted here: %v", err)
		}
		t.Skipf("a small file system cannot be mounted here: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(volume, syscall.MNT_DETACH) })
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestRestartAfterSIGBUS$")
	child.Env = append(os.Environ(), volumeVariable+"="+volume, leaveVariable+"="+strconv.Itoa(leave))
	out, _ := child.CombinedOutput() // it is meant to die
	if err := os.Remove(filepath.Join(volume, "other")); err != nil {
		t.Fatal(err)
	}
	r := openOnVolume(t, volume)
	r.check(1, 1, crashEntries, 1, crashEntryBytes)
	r.reclaimAll()
	r.check(1, 1, crashEntries, 1, crashEntryBytes)
	if f := r.log.Faults(); f != (Faults{}) {
		t.Errorf("%+v", f)
	}
	if err := r.log.Close(); err != nil {
		t.Error(err)
	}
	return out
}
