package virtual

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/wal"
)

// disk is a machine's storage between two crashes. The WAL's cold store is in memory too, in place of Badger.
type disk struct {
	c     *Cluster
	fs    *memfs.FS
	cold  *wal.MemCold
	speed atomic.Pointer[speed]
	fault atomic.Pointer[memfs.FaultFunc]
	reads atomic.Pointer[Volume]
}

// Volume is a disk with a cold page cache. It serves one read at a time.
type Volume struct {
	PerRead time.Duration // the least time that a read takes
	PerByte time.Duration
	Reads   atomic.Int64

	mu   sync.Mutex
	free time.Time
}

// CloudVolume makes 3,000 reads and 125 MB a second.
func CloudVolume() *Volume { return &Volume{PerRead: time.Second / 3000, PerByte: 8 * time.Nanosecond} }

// Queue adds a read, and returns how long it takes until that has ended.
func (v *Volume) Queue(bytes int64) time.Duration {
	v.Reads.Add(1)
	v.mu.Lock()
	defer v.mu.Unlock()
	wait := max(time.Until(v.free), 0) + max(v.PerRead, time.Duration(bytes)*v.PerByte)
	v.free = time.Now().Add(wait)
	return wait
}

// speed is how long a sync takes. Ending its context releases the syncs in flight.
type speed struct {
	sync time.Duration
	ctx  context.Context
	end  context.CancelFunc
}

func (c *Cluster) newDisk() *disk { return c.mount(memfs.New(), wal.NewMemCold(), defaultSync) }

func (c *Cluster) mount(fs *memfs.FS, cold *wal.MemCold, sync time.Duration) *disk {
	d := &disk{c: c, fs: fs, cold: cold}
	d.setSpeed(sync)
	fs.SetFault(d.operate)
	return d
}

func (d *disk) setSpeed(sync time.Duration) {
	s := &speed{sync: sync}
	s.ctx, s.end = context.WithCancel(context.Background())
	if old := d.speed.Swap(s); old != nil {
		old.end()
	}
}

func (d *disk) operate(op memfs.Op, name string, off, n int64) error {
	if fault := d.fault.Load(); fault != nil && *fault != nil {
		if err := (*fault)(op, name, off, n); err != nil {
			return err
		}
	}
	if delay := d.c.snapshotDelay.Load(); delay > 0 && op == memfs.OpCreate && strings.HasPrefix(path.Base(name), "make-") {
		Sleep(d.speed.Load().ctx, time.Duration(delay))
	}
	if v := d.reads.Load(); v != nil && op == memfs.OpRead {
		Sleep(d.speed.Load().ctx, v.Queue(n))
		d.c.beat()
	}
	if s := d.speed.Load(); op == memfs.OpSync {
		Sleep(s.ctx, s.sync)
		d.c.beat()
	}
	return nil
}

// crash returns the disk that the machine finds at its next start. It is as full and as slow as this one.
func (d *disk) crash(remains func(*memfs.FS) *memfs.FS) *disk {
	d.fs.Halt()
	defer d.setSpeed(0)
	return d.c.mount(remains(d.fs), d.cold.Crash(), d.speed.Load().sync)
}

// CopyDisk gives a machine a copy of another one's disk. Both must be down.
func (c *Cluster) CopyDisk(from, to int) {
	c.Note("copy the disk of node %d to node %d", from, to)
	c.mu.Lock()
	defer c.mu.Unlock()
	d := c.machines[from].disk
	c.machines[to].disk = c.mount(d.fs.CrashClone(memfs.KeepAll), d.cold.Crash(), defaultSync)
}

func (c *Cluster) disk(i int) *disk {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.machines[i].disk
}

// Disk returns a machine's file system, which a crash replaces. Use SetDiskFault in place of its SetFault.
func (c *Cluster) Disk(i int) *memfs.FS { return c.disk(i).fs }

// FilesWith lists the files of a machine's data directory that contain a text, and "cold" if its cold store does.
func (c *Cluster) FilesWith(i int, text string) []string {
	d := c.disk(i)
	found := filesWith(d.fs.CrashClone(memfs.KeepAll), c.Config(i).CopyCatDataDir, []byte(text)) // a copy has no faults
	for _, k := range d.cold.Keys() {
		if records, err := d.cold.Get(k.Group, k.Index, k.Index+1, 1); err == nil && bytes.Contains(bytes.Join(records, nil), []byte(text)) {
			return append(found, "cold")
		}
	}
	return found
}

func filesWith(fs *memfs.FS, name string, text []byte) (found []string) {
	if entries, err := fs.List(name); err == nil {
		for _, entry := range entries {
			found = append(found, filesWith(fs, path.Join(name, entry), text)...)
		}
		return found
	}
	file, err := fs.Open(name)
	if err != nil {
		return []string{err.Error()}
	}
	content, err := io.ReadAll(io.NewSectionReader(file, 0, math.MaxInt64))
	if errors.Join(err, file.Close()) != nil || bytes.Contains(content, text) {
		return []string{name}
	}
	return nil
}

// SetDiskFault has f decide on each operation of a disk, until the next crash. Nil removes it.
func (c *Cluster) SetDiskFault(i int, f memfs.FaultFunc) { c.disk(i).fault.Store(&f) }

// SlowDisk makes each sync of a file take d. Zero restores the usual speed. The syncs in flight complete at once.
func (c *Cluster) SlowDisk(i int, d time.Duration) {
	if d <= 0 {
		d = defaultSync
	}
	c.Note("syncs of node %d take %v", i, d)
	c.disk(i).setSpeed(d)
}

// SlowReads has a volume serve the reads of a disk, until the next crash. Nil ends that.
func (c *Cluster) SlowReads(i int, v *Volume) {
	c.Note("reads of node %d are slow: %v", i, v != nil)
	c.disk(i).reads.Store(v)
}

// DelaySnapshots makes every disk take d to create the file of a new snapshot, which is after the state was captured
// and before it is written. Zero ends that.
func (c *Cluster) DelaySnapshots(d time.Duration) { c.snapshotDelay.Store(int64(d)) }

// FillDisk leaves a disk so many free bytes.
func (c *Cluster) FillDisk(i int, free int64) {
	c.Note("fill the disk of node %d, leaving %d bytes", i, free)
	fs := c.Disk(i)
	fs.SetCapacity(max(1, fs.Used()+free))
}

// FreeDisk gives a disk unlimited space.
func (c *Cluster) FreeDisk(i int) {
	c.Note("free the disk of node %d", i)
	c.Disk(i).SetCapacity(0)
}
