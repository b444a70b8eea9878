package copycatbolt

import (
	"crypto/rand"
	"encoding/binary"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
)

var stateMiB = flag.Int("state-mib", 1024, "size of the state in TestRestartReadsOnlyTheLogTail")

// bytesRead counts what this process has read through system calls, which is how CopyCat reads
// snapshots and log segments.
func bytesRead(t *testing.T) (n int) {
	data, err := os.ReadFile("/proc/self/io")
	if err != nil {
		t.Skipf("no I/O counters: %v", err)
	}
	_, err = fmt.Sscanf(string(data), "rchar: %d", &n)
	check(t, err)
	return n
}

// awaitIdleDisk returns bytesRead once that stands still. After a start, the node frees old log segments in the
// background, and the counter is that of the whole process.
func awaitIdleDisk(t *testing.T) int {
	const ownReads = 64 << 10 // of the counter itself
	read, since := bytesRead(t), time.Now()
	await(t, "an idle disk", func() bool {
		if now := bytesRead(t); now-read > ownReads {
			read, since = now, time.Now()
		}
		return time.Since(since) > time.Second
	})
	return bytesRead(t)
}

func appendLine(tx *Tx, line []byte, _ copycat.Commit) (number uint64, err error) {
	lines, err := tx.CreateBucketIfNotExists(itemsBucket)
	if err == nil {
		number, err = lines.NextSequence()
	}
	if err == nil {
		err = lines.Put(binary.BigEndian.AppendUint64(nil, number), line)
	}
	return number, err
}

func TestRestartReadsOnlyTheLogTail(t *testing.T) {
	long.Only(t)
	bytesRead(t)
	const lineSize, tailLines = 256 << 10, 8
	path, lines := tempPath(t), uint64(*stateMiB<<20/lineSize)
	spec := childSpec{Dir: filepath.Join(t.TempDir(), "node"), SnapshotEntries: lines}
	cc := startInTest(t, spec)
	db := openWith(t, cc, path, appendLine)
	send := func(n uint64) {
		for range n {
			line := make([]byte, lineSize)
			_, err := rand.Read(line) // incompressible
			check(t, err)
			check(t, db.replica.subscription.Load().Send(t.Context(), line))
		}
	}
	send(lines)
	await(t, "compaction", func() bool {
		st, _ := cc.DataStructureStatus(testID)
		return st.Snapshot == lines && logBytes(t, cc) <= retainedLog
	})
	send(tailLines)
	check(t, db.Close(t.Context()))
	cc.Shutdown()

	before := bytesRead(t)
	cc = startInTest(t, spec)
	byNode := bytesRead(t) - before
	opened := awaitIdleDisk(t)
	number, err := openWith(t, cc, path, appendLine).Propose(t.Context(), []byte("next"))
	check(t, err)
	byResume := bytesRead(t) - opened
	t.Logf("%d MiB of state: the node read %d KiB to start, and %d KiB to resume", *stateMiB, byNode>>10, byResume>>10)
	if number != lines+tailLines+1 {
		t.Errorf("the next line has number %d, want %d", number, lines+tailLines+1)
	}
	if byNode > retainedLog+segmentSize || byResume > 4*tailLines*lineSize {
		t.Error("the restart read more than the log's tail")
	}
}

// After a snapshot a node keeps 128 MiB of log, in whole segments, and checks them when it starts.
// That does not depend on the size of the state.
const (
	segmentSize = 64 << 20
	retainedLog = 4 * segmentSize
)

func logBytes(t *testing.T, cc copycat.CopyCat) (n float64) {
	var metrics strings.Builder
	check(t, cc.WriteMetrics(&metrics))
	_, value, _ := strings.Cut(metrics.String(), "\ncopycat_log_bytes ")
	_, err := fmt.Sscan(value, &n)
	check(t, err)
	return n
}
