package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/kv"
)

// keptOrders is a program's map on a node of its own.
type keptOrders struct {
	*copycat.Keeper[*kv.Map[string]]
	t   *testing.T
	cc  copycat.CopyCat
	dir string
}

func keepOrders(t *testing.T) keptOrders {
	cfg := config(t, "dc")
	cc := start(t, cfg)
	kept, err := copycat.KeepOpen(t.Context(), cc, func(ctx context.Context, cc copycat.CopyCat) (*kv.Map[string], error) {
		return kv.Open[string](ctx, cc, "orders")
	})
	noError(t, err)
	return keptOrders{Keeper: kept, t: t, cc: cc, dir: cfg.CopyCatDataDir}
}

func (o keptOrders) put(key string) {
	o.t.Helper()
	modelrig.Must(modelrig.Must(o.Get(o.t.Context()))(o.t).Put(o.t.Context(), key, "value"))(o.t)
}

func (o keptOrders) expectKeys(want string) {
	o.t.Helper()
	modelrig.Equal(o.t, strings.Join(keysOf(o.t, modelrig.Must(o.Get(o.t.Context()))(o.t)), " "), want)
}

func TestReplaceFromABackupFile(t *testing.T) {
	t.Parallel()
	orders, file := keepOrders(t), filepath.Join(t.TempDir(), "backup")
	dir := orders.dir
	orders.put("good")
	expectCommand(t, "", 0, "backed up", "backup", dir, file)
	whole := string(modelrig.Must(os.ReadFile(file))(t))
	orders.put("bad")

	expectCommand(t, "", 2, "exactly one -structure", "restore", "-replace", file, dir)
	expectCommand(t, "", 2, "needs -replace", "restore", "-allow-fewer-voters", file, dir)
	expectCommand(t, whole, 2, "needs -yes", "restore", "-structure", "orders", "-replace", "-", dir)
	expectCommand(t, "", 1, "add -replace, or -as", "restore", "-structure", "orders", file, dir)
	expectCommand(t, "", 1, "(-as), or replace it (-replace", "restore", "-structure", "orders", "-as", "orders", file, dir)
	expectCommand(t, "yes\n", 1, "not confirmed", "restore", "-structure", "orders", "-replace", file, dir)
	expectCommand(t, whole[:len(whole)-1], 1, "truncated", "restore", "-structure", "orders", "-replace", "-yes", "-", dir)
	expectCommand(t, "", 1, "not known", "restore", "-structure", "odrers", "-replace", "-yes", file, dir)
	orders.expectKeys("bad good")

	out := expectCommand(t, "orders\n", 0, "orders is replaced, and has its voters", "restore", "-structure", "orders", "-replace", file, dir)
	for _, warning := range []string{"all later writes to orders are discarded", "expire", "copycat backup"} {
		if !strings.Contains(out, warning) {
			t.Errorf("%q is missing from %q", warning, out)
		}
	}
	orders.expectKeys("good")
}

func TestReplaceFromAnArchiveAndUndoThat(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	orders, location := keepOrders(t), t.TempDir()
	ctx, stop := context.WithCancel(t.Context())
	var archiver sync.WaitGroup
	defer archiver.Wait()
	defer stop()
	archiver.Go(func() {
		if err := archive.Run(ctx, orders.cc, archive.Dir(location), archive.Options{}); err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
	// An idle cluster is archived only once a minute, so another structure changes meanwhile.
	noise := openMap(t, orders.cc, "noise")
	awaitArchive := func(at, after time.Time) (moment time.Time) {
		modelrig.Eventually(t, func() bool {
			modelrig.Must(noise.Put(ctx, "key", "value"))(t)
			r, err := archive.Open(ctx, archive.Dir(location), archive.Point{Time: at, Structures: []copycat.ID{*copycat.NamedID("orders")}})
			if err != nil {
				return false
			}
			moment = r.Time
			return r.Close() == nil && len(r.Stale) == 0 && moment.After(after)
		})
		return moment
	}
	// archivedMoment returns a moment that the archive covers, and that follows a whole round after all writes so far.
	archivedMoment := func() string {
		var latest time.Time
		awaitArchive(latest, awaitArchive(latest, time.Now()))
		at := time.Now().Add(time.Millisecond) // exactTime rounds down
		awaitArchive(at, time.Time{})
		return exactTime(at)
	}
	replaceAt := func(moment string, code int, text string) string {
		return expectCommand(t, "", code, text, "restore", "-at", moment, "-structure", "orders", "-replace", "-yes", location, orders.dir)
	}
	orders.put("good")
	good := archivedMoment()
	replaceAt("24h", 1, location)
	orders.expectKeys("good")
	orders.put("bad") // no round has it yet
	out := replaceAt(good, 0, "is replaced")
	modelrig.Equal(t, strings.HasPrefix(out, "the moment is 2"), true)
	modelrig.Equal(t, strings.Contains(out, "repeat it with -at "+good), true)
	orders.expectKeys("good")

	undo := regexp.MustCompile(`again with -at (\S+)`).FindStringSubmatch(out)
	if undo == nil {
		t.Fatalf("%q does not say how to undo it", out)
	}
	archivedMoment()
	replaceAt(undo[1], 0, "is replaced")
	orders.expectKeys("bad good")

	// After -as, the same command would restore the other structure again.
	out = expectCommand(t, "", 0, "is replaced", "restore", "-at", archivedMoment(), "-structure", "noise", "-as", "orders", "-replace", "-yes", location, orders.dir)
	orders.expectKeys("key")
	if undo = regexp.MustCompile(`own archive: copycat (.*) ARCHIVE DIR`).FindStringSubmatch(out); undo == nil {
		t.Fatalf("%q does not say how to undo it", out)
	}
	archivedMoment()
	expectCommand(t, "", 0, "is replaced", append(strings.Fields(undo[1]), "-yes", location, orders.dir)...)
	orders.expectKeys("bad good")

	stop()
	archiver.Wait()
	noError(t, archive.End(t.Context(), orders.cc))
	out = replaceAt(good, 0, "the cluster has no current archive")
	modelrig.Equal(t, strings.Contains(out, "to undo this"), false)
}

func TestReplaceWithANodeDown(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a b c", func(c console) {
		var backup strings.Builder
		c.expect(0, "", "create", "map", "orders")
		modelrig.Is(c.T, c.Node(0).WaitHealthy(c.Context()), nil)
		modelrig.Must(copycat.Backup(c.Context(), c.Node(0), &backup, copycat.BackupOptions{}))(c.T)
		c.input = backup.String()
		c.expect(0, "has its voters", "restore", "-structure", "orders", "-replace", "-yes", "-", "DIR")
		c.Crash(2)
		c.expect(1, "nothing was changed", "restore", "-structure", "orders", "-replace", "-yes", "-", "DIR")
		out := c.expect(0, "warning: orders is replaced, but", "restore", "-structure", "orders", "-replace", "-allow-fewer-voters", "-yes", "-", "DIR")
		modelrig.Equal(c.T, strings.Contains(out, "and has its voters"), false)
	})
}
