package wal

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// look opens the log of a node that runs, as an operator's inspection does: nothing may seem damaged.
func (r *rig) look(files vfs.FS) error {
	r.t.Helper()
	o := r.opts
	o.FS, o.Cold = vfs.NewOverlay(files), NewMemCold()
	l, err := Open(o)
	if err != nil {
		return err
	}
	if len(l.Damages())+len(l.Suspects()) > 0 {
		r.t.Errorf("damages %v, suspects %v", l.Damages(), l.Suspects())
	}
	return l.Close()
}

// beforeRead calls f once, before the first read of a segment that begins behind an offset.
func (r *rig) beforeRead(segment string, behind int64, f func()) {
	r.fs.SetFault(func(op memfs.Op, name string, off, _ int64) error {
		if op == memfs.OpRead && path.Base(name) == segment && off > behind {
			r.fs.SetFault(nil)
			f()
		}
		return nil
	})
}

// oldList is a directory as it was listed before its newest segment was made.
type oldList struct {
	vfs.FS
	newest string
}

func (f oldList) List(dir string) ([]string, error) {
	names, err := f.FS.List(dir)
	return slices.DeleteFunc(names, func(name string) bool { return name == f.newest }), err
}

// TestLookWhileASegmentIsMade: the node begins a segment after its directory was listed.
func TestLookWhileASegmentIsMade(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.must(Update{Group: r.group(), HardState: hard(5, 1, 0)})
	if err := r.log.writer.rollLocked(0); err != nil {
		t.Fatal(err)
	}
	if err := r.look(oldList{r.fs, r.lastSegment()}); err != nil {
		t.Fatal(err)
	}
}

// TestLookWhileBatchesAreWritten: the node writes on where the look has just found the end.
func TestLookWhileBatchesAreWritten(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	g := r.group()
	r.must(Update{Group: g, HardState: hard(1, 1, 0)})
	r.beforeRead(r.lastSegment(), r.log.writer.active.end, func() {
		r.must(Update{Group: g, Entries: entries(g, 1, 1, 1, 10<<10)})
		r.must(Update{Group: g, HardState: hard(1, 1, 1)})
	})
	if err := r.look(r.fs); err != nil {
		t.Fatal(err)
	}
}

// TestLookWhileASegmentIsUsedAgain: the node frees a segment that is being read, and writes another into its file.
func TestLookWhileASegmentIsUsedAgain(t *testing.T) {
	t.Parallel()
	r := newRolling(t)
	for len(r.log.index.order) < 3 {
		if err := r.next(); err != nil {
			t.Fatal(err)
		}
	}
	r.beforeRead(r.log.index.order[0].name, 4<<10, func() { r.fill(2) })
	if err := r.look(r.fs); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("nobody is told to look again: %v", err)
	}
	if err := r.look(r.fs); err != nil {
		t.Fatal(err)
	}
}
