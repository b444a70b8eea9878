package wal

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

// interruptedCold lets something happen while entries move.
type interruptedCold struct {
	ColdStore
	meanwhile func()
}

func (c *interruptedCold) Put(records []ColdRecord) error {
	c.meanwhile()
	return c.ColdStore.Put(records)
}

// A sync that has failed is final, also for a move that began before it.
func TestNothingIsCarriedIntoAFailedLog(t *testing.T) {
	t.Parallel()
	cold := &interruptedCold{ColdStore: NewMemCold()}
	r := &rig{t: t, fs: memfs.New()}
	var err error
	if r.log, err = Open(Options{FS: r.fs, Dir: "/wal", Cold: cold, ReserveBytes: 1, SegmentSize: 16 << 10, HotBytes: 32 << 10}); err != nil {
		t.Fatal(err)
	}
	defer r.log.Close()
	g := r.group()
	const last = 100
	for i := uint64(1); i <= last; i++ {
		r.must(Update{Group: g, Entries: entries(g, i, i, 1, 1000), HardState: hard(1, 1, i)})
	}
	cold.meanwhile = func() {
		failed := false
		r.fs.SetFault(func(op memfs.Op, name string, _, _ int64) error {
			switch {
			case op == memfs.OpWrite && failed:
				t.Errorf("%s is written after the failure", name)
			case op == memfs.OpSync && !failed:
				failed = true
				return errors.New("injected")
			}
			return nil
		})
		if err := r.try(Update{Group: g, HardState: hard(2, 1, last)}); !errors.Is(err, ErrFailed) {
			t.Fatalf("commit: %v", err)
		}
	}
	if _, err := r.log.Reclaim(); !errors.Is(err, ErrFailed) {
		t.Errorf("move: %v", err)
	}
}
