package whole

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// archiveEvents are what happens to the cluster of TestArchive, one at a time.
var archiveEvents = map[string]func(*archiveRun){
	"clock step": func(r *archiveRun) {
		by := r.drawStep()
		r.stepClocks(by)
		r.awaitWarnings("unreported step", 20*second)
		if r.random.IntN(2) == 0 {
			r.stepClocks(-by)
		}
	},
	"boot with a wrong clock": func(r *archiveRun) {
		by := r.drawStep()
		r.reboot(func() { r.stepClocks(by) })
		time.Sleep(virtual.Between(r.random, 10*second, time.Minute))
		r.checkWindow()
		if r.random.IntN(2) == 0 {
			r.reboot(func() { r.stepClocks(-by) })
		}
	},
	"one wrong clock": func(r *archiveRun) {
		if r.nodes == 1 {
			return
		}
		node, by := r.random.IntN(r.nodes), r.drawStep()
		r.c.StepClock(node, by)
		r.crashEach()
		r.c.StepClock(node, -by)
	},
	"crashes": (*archiveRun).crashEach,
	"lost quorum": func(r *archiveRun) {
		defer r.history.disturb()()
		for i := 1; i < r.nodes; i++ {
			r.c.Crash(i)
		}
		time.Sleep(40 * second)
		r.startAll()
	},
	"emptied store": func(r *archiveRun) {
		r.history.loseStore()
		r.store.empty()
		time.Sleep(90 * second)
		r.history.loseStore()
	},
	"swapped store": func(r *archiveRun) {
		r.history.loseStore()
		swapBack := r.store.swap()
		time.Sleep(virtual.Between(r.random, 10*second, 90*second))
		swapBack()
		time.Sleep(90 * second)
		r.history.loseStore()
	},
	"late mount": func(r *archiveRun) {
		if !r.store.isDirectory() {
			return
		}
		defer r.history.disturb()()
		r.reboot(func() { r.store.mount("bare") })
		time.Sleep(virtual.Pick(r.random, 20*second, 2*time.Minute))
		r.store.mount("share")
		time.Sleep(90 * second)
	},
	"slow store": func(r *archiveRun) {
		if r.store.isDirectory() {
			return
		}
		r.store.delay.Store(int64(4 * second))
		r.awaitWarnings("unreported gaps", 90*second)
		r.store.delay.Store(0)
	},
	"slow link": func(r *archiveRun) {
		r.store.perKiB.Store(int64(40 * ms))
		r.setPadding(200 << 10)
		time.Sleep(20 * second)
		r.setPadding(0)
		time.Sleep(20 * second)
		r.store.perKiB.Store(0)
	},
}

func (r *archiveRun) drawStep() time.Duration {
	return virtual.Pick(r.random, 2*time.Minute, 8*time.Hour, 30*24*time.Hour) * virtual.Pick[time.Duration](r.random, 1, -1)
}

// stepClocks steps the clocks of all nodes.
func (r *archiveRun) stepClocks(by time.Duration) {
	r.history.step(by)
	for i := range r.nodes {
		r.c.StepClock(i, by)
	}
}

// reboot stops all nodes, and starts them again.
func (r *archiveRun) reboot(meanwhile func()) {
	defer r.history.disturb()()
	for i := range r.nodes {
		r.c.Stop(i)
	}
	time.Sleep(5 * second)
	meanwhile()
	r.startAll()
}

func (r *archiveRun) startAll() {
	var starts sync.WaitGroup
	for i := range r.nodes {
		if !r.c.Process(i).Up() {
			starts.Go(func() { r.c.Restart(i) })
		}
	}
	starts.Wait()
}

// crashEach crashes the nodes in turn, so that the work passes from one to another.
func (r *archiveRun) crashEach() {
	for _, i := range r.random.Perm(r.nodes) {
		calm := r.history.disturb()
		r.c.Crash(i)
		time.Sleep(15 * second)
		r.c.Restart(i)
		calm()
		time.Sleep(15 * second)
	}
}

// archiveStore is a bucket in memory, or a directory that stands for a share.
type archiveStore struct {
	t    *testing.T
	root string // of the share and its mount points, or empty

	bucket        atomic.Pointer[memstore.Store]
	delay, perKiB atomic.Int64 // what a request of a node takes, in nanoseconds
}

func newArchiveStore(t *testing.T, directory bool) *archiveStore {
	s := &archiveStore{t: t}
	s.bucket.Store(new(memstore.Store))
	if directory {
		s.root = t.TempDir()
		s.mount("share")
	}
	return s
}

func (s *archiveStore) isDirectory() bool { return s.root != "" }

func (s *archiveStore) check(err error) {
	if err != nil {
		s.t.Error(err)
	}
}

// mount lets the nodes see the directory with this name.
func (s *archiveStore) mount(name string) {
	target, link := filepath.Join(s.root, name), filepath.Join(s.root, "mnt")
	s.check(errors.Join(os.MkdirAll(target, 0o700), os.Symlink(target, link+".new"), os.Rename(link+".new", link)))
}

// empty deletes all objects at once.
func (s *archiveStore) empty() {
	s.bucket.Store(new(memstore.Store))
	if s.isDirectory() {
		share := filepath.Join(s.root, "share")
		s.check(errors.Join(os.Rename(share, filepath.Join(s.t.TempDir(), "deleted")), os.Mkdir(share, 0o700)))
	}
}

// swap lets the nodes see another, empty store.
func (s *archiveStore) swap() (back func()) {
	if s.isDirectory() {
		s.mount(fmt.Sprint("other", time.Now().Unix()))
		return func() { s.mount("share") }
	}
	original := s.bucket.Swap(new(memstore.Store))
	return func() { s.bucket.Store(original) }
}

// direct returns the store as an operator reads it.
func (s *archiveStore) direct() archive.Store {
	if s.isDirectory() {
		return archive.Dir(filepath.Join(s.root, "share"))
	}
	return s.bucket.Load()
}

// of returns the store as a node sees it.
func (s *archiveStore) of(p *virtual.Process) archive.Store {
	if s.isDirectory() {
		return archive.Dir(filepath.Join(s.root, "mnt"))
	}
	return remoteBucket{s, p}
}

// remoteBucket reaches the present bucket, after a delay.
type remoteBucket struct {
	store *archiveStore
	from  *virtual.Process // nil for an operator, whose requests are never slow
}

func (b remoteBucket) reach(ctx context.Context, size int) *memstore.Store {
	delay := 20 * ms
	if b.from != nil {
		delay += time.Duration(b.store.delay.Load() + b.store.perKiB.Load()*int64(size>>10))
	}
	virtual.Sleep(ctx, delay) // the bucket refuses a request whose context has ended
	return b.store.bucket.Load()
}

func (b remoteBucket) Create(ctx context.Context, name string, data []byte) error {
	return b.reach(ctx, len(data)).Create(ctx, name, data)
}

func (b remoteBucket) Read(ctx context.Context, name string) ([]byte, error) {
	return b.reach(ctx, 0).Read(ctx, name)
}

func (b remoteBucket) List(ctx context.Context, prefix, after string) ([]string, error) {
	return b.reach(ctx, 0).List(ctx, prefix, after)
}

func (b remoteBucket) Delete(ctx context.Context, name string) error {
	return b.reach(ctx, 0).Delete(ctx, name)
}
