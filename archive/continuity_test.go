package archive_test

import (
	"errors"
	"io"
	"path"
	"strconv"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/structures/kv"
)

func (r *rig) copyTree(from, to *memfs.FS, name string) {
	if entries, err := from.List(name); err == nil {
		r.must(to.MkdirAll(name))
		for _, e := range entries {
			r.copyTree(from, to, path.Join(name, e))
		}
		return
	}
	in, err := from.Open(name)
	r.must(err)
	content, err := io.ReadAll(io.NewSectionReader(in, 0, 1<<40))
	r.must(err)
	r.must(in.Close())
	out, err := to.Create(name)
	r.must(err)
	_, err = out.WriteAt(content, 0)
	r.must(err)
	r.must(out.Close())
}

// A machine is rolled back to a snapshot of its disk, and takes writes before its archiver reaches the store.
func TestRolledBackDiskGetsNewBase(t *testing.T) {
	t.Parallel()
	const lostWrites = 5
	for name, c := range map[string]struct {
		writes   int
		onlyBase bool
	}{
		"shorter log":  {writes: lostWrites - 2},
		"equal log":    {writes: lostWrites},
		"longer log":   {writes: 2 * lostWrites},
		"after a base": {writes: 2 * lostWrites, onlyBase: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(t *testing.T, r *rig) {
				put := func(prefix string, n int) {
					m := r.openMap(r.Node(0), "orders")
					for i := range n {
						_, err := m.Put(t.Context(), prefix+strconv.Itoa(i), "v")
						r.must(err)
					}
				}
				boot := func(prefix string, writes int) {
					r.failRequests(errDown)
					r.Restart(0)
					put(prefix, writes)
					r.store.SetHook(nil)
					time.Sleep(8 * second)
				}
				if c.onlyBase {
					r.failRequests(errDown)
				}
				r.archive(archive.Options{})
				put("kept", 1)
				time.Sleep(2 * second)
				r.Stop(0)
				snapshot := r.Disk(0).CrashClone(memfs.KeepAll)
				boot("lost", lostWrites)
				r.Wipe(0)
				r.copyTree(snapshot, r.Disk(0), r.Config(0).CopyCatDataDir)
				boot("new", c.writes)

				name, err := r.restore(r.Node(0), "orders", archive.Point{})
				r.must(err)
				m := r.openMap(r.Node(0), name)
				for key, want := range map[string]error{"kept0": nil, "lost1": kv.ErrNotFound, "new1": nil} {
					if _, err := m.Get(t.Context(), key); !errors.Is(err, want) {
						t.Errorf("%s: got %v, want %v", key, err, want)
					}
				}
				r.expectNoWarnings()
			})
		})
	}
}
