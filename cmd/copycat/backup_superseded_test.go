package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/vfs"
	"github.com/copycat-replication/copycat/wal"
)

// saveSuperseded backs up the superseded replicas of a stopped node, and then those of a copy whose entries have
// moved to the cold store. Both backups must have the same changes of a structure.
func saveSuperseded(t *testing.T, dir string, s *copycat.ID) {
	t.Helper()
	hot := savedCommits(t, dir, s)
	copied := filepath.Join(t.TempDir(), "node")
	noError(t, os.CopyFS(copied, os.DirFS(dir)))
	l, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(copied, "wal"), SegmentSize: 4 << 10, HotBytes: 1})
	noError(t, err)
	for more := true; more; {
		more, err = l.Reclaim()
		noError(t, err)
	}
	ranges := len(l.ColdRanges())
	noError(t, l.Close())
	if cold := savedCommits(t, copied, s); hot == "0" || cold != hot || ranges == 0 {
		t.Errorf("the backups have %s and %s commits, the second from %d cold ranges", hot, cold, ranges)
	}
}

func savedCommits(t *testing.T, dir string, s *copycat.ID) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "lost.backup")
	var out bytes.Buffer
	for _, args := range [][]string{{"backup", "-superseded", dir, file}, {"restore", "-verify", file}} {
		out.Reset()
		if code := run(t.Context(), args, strings.NewReader(""), &out, &out); code != 0 {
			t.Fatalf("%v: %d\n%s", args, code, &out)
		}
	}
	match := regexp.MustCompile(s.String() + `  commits (\d+)`).FindStringSubmatch(out.String())
	if match == nil {
		t.Fatalf("the backup has:\n%s", &out)
	}
	return match[1]
}

// loseWrites cuts the link, runs commands in oslo, promotes rome, and makes oslo the primary again after its return.
func loseWrites(c console, commands ...[]string) {
	c.Helper()
	c.healthy()
	time.Sleep(5 * time.Second)
	heal := c.CutWhere("the link", func(a, b int) bool { return a/2 != b/2 })
	for _, args := range commands {
		c.expect(0, "", args...)
	}
	kept := len(c.Node(0).Status().Superseded)
	c.Crash(0)
	c.Crash(1)
	c.on(2).expect(0, "is rome", "promote", "-yes")
	heal()
	c.Restart(0)
	c.Restart(1)
	await(c.T, c.Node(0), "superseded replicas", func(s copycat.Status) bool { return len(s.Superseded) >= kept+2 })
	time.Sleep(time.Minute)
}

func TestLostChangesCanBeRead(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "lost.backup")
	simulate(t, "oslo oslo rome rome", func(c console) {
		c.expect(0, "is oslo", "primary", "-set", "oslo")
		c.expect(0, "", "create", "map", "orders")
		c.expect(0, "", "put", "orders", "tea", "1")
		c.expect(1, "keeps no superseded replica", "backup", "-superseded", "DIR", file)
		c.expect(2, "-log-number needs -superseded", "backup", "-log-number", "1", "DIR", file)

		loseWrites(c, []string{"put", "orders", "tea", "2"})
		c.expect(0, "backup -superseded", "status")
		c.expect(1, `no superseded replica of "other"`, "backup", "-superseded", "-structure", "other", "DIR", file)
		c.expect(1, "log number 999", "backup", "-superseded", "-log-number", "999", "DIR", file)
		c.expect(0, "backed up 1 structure", "backup", "-superseded", "DIR", file)
		c.expect(0, "restored", "restore", "-structure", "orders", "-as", "first", file, "DIR")
		c.expect(0, "2", "get", "first", "tea")
		c.expect(0, "1", "get", "orders", "tea")
		c.expect(0, "", "drop", "-yes", "DIR", "first")

		// The second promotion leaves a second replica of the name, and the catalog then forgets that name.
		c.expect(0, "is oslo", "primary", "-set", "oslo")
		loseWrites(c, []string{"put", "orders", "tea", "3"})
		c.expect(0, "", "drop", "-yes", "DIR", "orders")
		printed := c.expect(0, `not included: "orders"@`, "backup", "-superseded", "-force", "DIR", file)
		c.expect(0, "restored", "restore", "-structure", "orders", "-as", "newest", file, "DIR")
		c.expect(0, "3", "get", "newest", "tea")

		older := regexp.MustCompile(`-log-number (\d+)`).FindStringSubmatch(printed)[1]
		c.expect(0, "backed up 1 structure", "backup", "-superseded", "-log-number", older, "-force", "DIR", file)
		c.expect(0, "restored", "restore", "-structure", "orders", "-as", "oldest", file, "DIR")
		c.expect(0, "2", "get", "oldest", "tea")
	})
}
