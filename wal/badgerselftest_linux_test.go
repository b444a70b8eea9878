package wal

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"github.com/copycat-replication/copycat/internal/vfs"
)

// otherLog passes Badger's debug lines on as another version might write them.
type otherLog struct {
	badger.Logger
	debug func(to badger.Logger, format string, args []any)
}

func (l otherLog) Debugf(format string, args ...any) { l.debug(l.Logger, format, args) }

// otherBadger returns the self-test of a Badger that logs in another way.
func otherBadger(debug func(to badger.Logger, format string, args []any)) func(dir string) error {
	return func(dir string) error {
		return checkGate(dir, func(o badger.Options) (*badger.DB, error) {
			return badger.Open(o.WithLogger(otherLog{o.Logger, debug}))
		})
	}
}

func reworded(to badger.Logger, format string, args []any) {
	to.Debugf(strings.ReplaceAll(format, "LOG Compact", "compaction"), args...)
}

func TestSelfTestRecognizesOtherBadgers(t *testing.T) {
	t.Parallel()
	var held []any
	for name, c := range map[string]struct {
		debug func(to badger.Logger, format string, args []any)
		want  error
	}{
		"the linked one": {func(to badger.Logger, format string, args []any) { to.Debugf(format, args...) }, nil},
		"other words":    {reworded, errNoGate},
		"other arguments": {func(to badger.Logger, format string, args []any) {
			to.Debugf(format, args[min(len(args), 1):]...)
		}, errNoGate},
		"a line after the table": {func(to badger.Logger, format string, args []any) {
			if strings.Contains(format, beforeTable) {
				held = args
			} else if strings.Contains(format, "DONE") {
				to.Debugf(beforeTable, held...)
			}
		}, errNoGate},
	} {
		dir := t.TempDir()
		if err := otherBadger(c.debug)(dir); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("%s: left behind: %v, %v", name, left, err)
		}
	}
}

// TestLogWithoutGate: with a Badger that fails the self-test, what is cold stays readable, nothing compacts or
// writes it, new entries stay in the segments, and the log says why.
func TestLogWithoutGate(t *testing.T) {
	t.Parallel()
	r, cold, open := badgerLog(t)
	gate := &compactionGate{fs: vfs.OS{}, dir: filepath.Join(r.opts.Dir, coldDirectoryName), logger: slog.New(slog.DiscardHandler)}
	store, err := openBehind(gate, otherBadger(reworded))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = store.Close() }() // the test has its result by then
	if n := store.(*badgerCold).db.Opts().NumCompactors; n != 0 {
		t.Errorf("%d compactors run", n)
	}
	r.opts.Cold = store
	open()
	hot := r.group()
	for i := uint64(1); i <= 200; i += 10 {
		r.must(Update{Group: hot, Entries: entries(hot, i, i+9, 1, 2000), HardState: hard(1, 1, i+9)})
	}
	for more := true; more && err == nil; {
		more, err = r.log.Reclaim()
	}
	if cause := r.log.Faults().Cold; !errors.Is(err, errNoGate) || !errors.Is(cause, errNoGate) {
		t.Errorf("Reclaim: %v; Faults: %v", err, cause)
	}
	r.check(cold, 1, 50, 1, 500)
	r.check(hot, 1, 200, 1, 2000)
}
