package archive_test

import (
	"context"
	"errors"
	"flag"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// parseFlags does what a program does before it starts its node. All URLs open the given store.
func parseFlags(store archive.Store, args ...string) (start func(copycat.CopyCat) error, _ error) {
	flags := flag.NewFlagSet("program", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	var openURL func(string) (archive.Store, error)
	if store != nil {
		openURL = func(string) (archive.Store, error) { return store, nil }
	}
	start = archive.RegisterFlags(flags, openURL)
	return start, copycat.DefaultConfig().ParseFlags(flags, args)
}

func (r *rig) startByFlags(args ...string) {
	r.t.Helper()
	start, err := parseFlags(r.store, args...)
	r.must(err)
	r.must(start(r.Node(0)))
}

func TestBadFlagsFailBeforeTheNodeStarts(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "program.yaml")
	if err := os.WriteFile(file, []byte("archive: ${ARCHIVE}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, args := range map[string][]string{
		"only to a directory":  {"-archive", "s3://id:hunter2@bucket"},
		"needs -archive":       {"-archive-keep", "1h"},
		"positive duration":    {"-archive", "dir", "-archive-keep", "7"},
		"nothing has expanded": {"-config", file},
		"quotes":               {"-archive", `"/mnt/archive"`},
	} {
		_, err := parseFlags(nil, append(args, "-dir", t.TempDir())...)
		if !errors.Is(err, copycat.ErrConfig) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v: got %v, want %q", args, err, want)
		}
	}
}

func TestStartReportsWhatParseFlagsHasNotSeen(t *testing.T) {
	t.Parallel()
	flags := flag.NewFlagSet("program", flag.ContinueOnError)
	start := archive.RegisterFlags(flags, nil)
	if err := start(nil); err != nil {
		t.Errorf("without -archive: %v", err)
	}
	if err := archive.RegisterFlags(flags, nil)(nil); !errors.Is(err, copycat.ErrConfig) {
		t.Errorf("with flags that are taken: %v", err)
	}
	if err := errors.Join(flags.Parse([]string{"-archive-keep", "1h"}), start(nil)); !errors.Is(err, copycat.ErrConfig) {
		t.Errorf("after a plain Parse: %v", err)
	}
}

func TestVariableArchivesThroughRefusalAndShutdown(t *testing.T) {
	t.Setenv("COPYCAT_ARCHIVE", "mem://archive")
	simulate(t, 1, func(t *testing.T, r *rig) {
		r.failRequests(fs.ErrPermission)
		r.startByFlags()
		time.Sleep(25 * second)
		if got := r.warning(0, copycat.ConditionArchiveFailed); !strings.Contains(got, "permission denied") {
			t.Errorf("while the store refuses, the warning is %q", got)
		}
		r.store.SetHook(nil)
		time.Sleep(40*second + second/2)
		r.expectNoWarnings()
		r.openMap(r.Node(0), "last")
		r.Shutdown(0)
		if got := r.verify(time.Time{}).Structures; len(got) != 1 {
			t.Errorf("the last round has %v", got)
		}
	})
}

func TestShutdownLetsRunWriteItsLastRound(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		end        func(*rig, int)
		structures int
	}{"shutdown": {(*rig).Shutdown, 1}, "crash": {(*rig).Crash, 0}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(t *testing.T, r *rig) {
				cc, ended := r.Node(0), make(chan error)
				go func() { ended <- archive.Run(t.Context(), cc, r.store, archive.Options{Interval: time.Minute}) }()
				time.Sleep(3 * second)
				r.openMap(cc, "last")
				c.end(r, 0)
				if err := <-ended; !errors.Is(err, copycat.ErrClosed) {
					t.Errorf("Run has returned %v", err)
				}
				if got := r.verify(time.Time{}).Structures; len(got) != c.structures {
					t.Errorf("the archive has %v", got)
				}
			})
		})
	}
}

func TestShutdownOutlastsAHungStore(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		r.startByFlags("-archive", "mem://archive")
		time.Sleep(3 * second)
		back := make(chan struct{})
		defer close(back)
		r.store.SetHook(func(ctx context.Context, _ memstore.Op, _ string, _ func() error) error {
			<-back
			return ctx.Err()
		})
		r.count(r.counter(r.Node(0), "orders"), 2*second)
		r.Within(5*second, "Shutdown", r.Node(0).Shutdown)
	})
}

func TestNodeWithDataRefusesADoubtfulArchive(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "node.json"), []byte("?"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := parseFlags(new(memstore.Store), "-dir", dir, "-archive", "mem://archive/${STAGE}")
	if !errors.Is(err, copycat.ErrConfig) || !strings.Contains(err.Error(), "nothing has expanded") {
		t.Errorf("got %v", err)
	}
}

func TestRefusalOutlastsAnotherNodesArchiver(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, 2, func(t *testing.T, r *rig) {
		r.archiveOn(0, r.store, archive.Options{})
		if err := archive.Run(t.Context(), r.Node(1), &memstore.Store{Overwrite: true}, archive.Options{}); !errors.Is(err, archive.ErrUnconditional) {
			t.Fatal(err)
		}
		time.Sleep(40 * second)
		if got := r.warning(1, copycat.ConditionArchiveFailed); !strings.Contains(got, "conditional writes") {
			t.Errorf("the node whose Run has given up warns of %q", got)
		}
		r.archiveOn(1, r.store, archive.Options{})
		time.Sleep(20 * second)
		r.expectNoWarnings()
	})
}

func TestWordsThatSwitchTheArchiveOff(t *testing.T) {
	t.Chdir(t.TempDir())
	simulate(t, 1, func(t *testing.T, r *rig) {
		for _, word := range []string{"false", "Off", "no", "none"} {
			r.startByFlags("-archive", word, "-archive-keep", "1h")
		}
		time.Sleep(5 * second)
		if got := r.warning(0, copycat.ConditionSuspectConfig); got != "" {
			t.Errorf("the warning is %q", got)
		}
		if files, _ := filepath.Glob("*"); len(files) > 0 || r.Node(0).Status().Archive != nil {
			t.Errorf("the node archives: %v", files)
		}
	})
}

// simulateWithLog is simulate for one node. logged reports whether its log contains a text.
func simulateWithLog(t *testing.T, test func(t *testing.T, r *rig, logged func(text string) bool)) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }() // the test has read all that it needs
	simulateWith(t, virtual.Options{Nodes: 1, Log: log}, func(t *testing.T, r *rig) {
		test(t, r, func(text string) bool {
			written, err := os.ReadFile(log.Name())
			r.must(err)
			return strings.Contains(string(written), text)
		})
	})
}

// expectHealthyArchive checks that a node which has just started by flags archives to store. A condition would fail
// copycat status -check.
func (r *rig) expectHealthyArchive(store archive.Store) {
	r.t.Helper()
	r.openMap(r.Node(0), "later")
	time.Sleep(15 * second)
	if got := r.warning(0, copycat.ConditionSuspectConfig); got != "" {
		r.t.Errorf("the warning is %q", got)
	}
	r.Shutdown(0)
	if info, err := verify(r.t.Context(), store, archive.Point{}); err != nil || len(info.Structures) != 1 {
		r.t.Errorf("the archive has %v: %v", info.Structures, err)
	}
}

func TestOffIsRefusedIfItNamesAnArchive(t *testing.T) {
	t.Chdir(t.TempDir())
	simulate(t, 1, func(t *testing.T, r *rig) {
		store := archive.Dir("off")
		stop := r.archiveOn(0, store, archive.Options{})
		time.Sleep(3 * second)
		stop()
		if _, err := parseFlags(nil, "-archive", "off"); !errors.Is(err, copycat.ErrConfig) || !strings.Contains(err.Error(), "write ./off") {
			t.Errorf("got %v", err)
		}
		r.startByFlags("-archive", "./off")
		r.expectHealthyArchive(store)
	})
}

func TestNewNodeArchivesToADirectoryNamedOn(t *testing.T) {
	t.Chdir(t.TempDir())
	simulateWithLog(t, func(t *testing.T, r *rig, logged func(string) bool) {
		r.startByFlags("-archive", "on")
		r.expectHealthyArchive(archive.Dir("on"))
		if !logged("write ./on") {
			t.Error("the log has no warning")
		}
	})
}
