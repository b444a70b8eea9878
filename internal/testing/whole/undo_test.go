package whole

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

var undoCount = flag.Uint64("whole.undos", 0, "the number of seeds of TestUndo; 0 means a few")

const undoMap, undoRegister = "orders", "register"

// TestUndo undoes writes beside programs and backups, also while a node is down. After an undo that succeeds, or after
// the first write to its result, it destroys a node. Every write that was acknowledged and not undone must remain.
func TestUndo(t *testing.T) {
	long.Medium(t)
	liveSeeds(t, cmp.Or(*undoCount, long.Size[uint64](1, 4)), func(t *testing.T, seed uint64) {
		r := virtual.Rand(seed, "layout")
		layout := liveLayout{
			Nodes:   virtual.Pick(r, "abc", "abc", "aaa", "abcA", "abca"),
			Profile: copycat.WAN, Latency: virtual.Pick(r, ms, 15*ms, 40*ms), ReplaceAfter: 30 * second,
		}
		liveSimulate(t, seed, layout, func(g *liveRig) {
			u := &undoRun{liveRig: g, all: g.where(func(int) bool { return true }), kept: liveKeys{}}
			if !u.start(u.all...) {
				return
			}
			u.undoChannels()
			for round := 0; round < 3 && u.undoAndDestroy(); round++ {
				u.c.Note("round %d has ended", round)
			}
		})
	})
}

// undoRun is one seed of TestUndo.
type undoRun struct {
	*liveRig
	all  []int
	kept liveKeys // acknowledged, and not undone
}

func (u *undoRun) anyRunning() int { return virtual.Pick(u.r, u.where(u.runs)...) }

func (u *undoRun) anyVoter() int {
	return virtual.Pick(u.r, u.where(func(node int) bool { return u.runs(node) && u.votes(node) })...)
}

// write adds a new key to the map.
func (u *undoRun) write() (key string, ok bool) {
	key, node := u.unique("key"), u.anyRunning()
	if ok = u.must("a write succeeds", node, func(ctx context.Context) error { return u.put(ctx, u.c.Node(node), undoMap, key) }); ok {
		u.kept[key] = true
	}
	return key, ok
}

func (u *undoRun) backUp(name string) []byte {
	var file bytes.Buffer
	node := u.anyRunning()
	u.must("a backup succeeds", node, func(ctx context.Context) error {
		file.Reset()
		_, err := copycat.Backup(ctx, u.c.Node(node), &file, copycat.BackupOptions{Structures: []copycat.ID{*copycat.NamedID(name)}})
		return err
	})
	return file.Bytes()
}

func (u *undoRun) undo(node int, name string, backup []byte) error {
	err := u.once(liveHealing, func(ctx context.Context) error {
		info, err := copycat.ReplaceStructure(ctx, u.c.Node(node), bytes.NewReader(backup), copycat.NamedID(name), copycat.RestoreOptions{})
		if info.Shortfall != "" {
			u.violated("an undo keeps its voters while no node fails", "%s", info.Shortfall)
		}
		return err
	})
	u.c.Note("the undo of %s on node %d returns %v", name, node, err)
	return err
}

// beside calls f again and again, until stop is called.
func (u *undoRun) beside(pause time.Duration, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(u.t.Context())
	var loop sync.WaitGroup
	loop.Go(func() {
		for virtual.Sleep(ctx, pause) {
			f(ctx)
		}
	})
	return func() {
		cancel()
		loop.Wait()
	}
}

// undoAndDestroy is one round. It reports whether the cluster is fit for another.
func (u *undoRun) undoAndDestroy() bool {
	u.write()
	backup, restored := u.backUp(undoMap), maps.Clone(u.kept)
	bad, ok := u.write()
	if !ok || !u.wait(u.all...) {
		return false
	}
	down := u.chance(0.4)
	if down {
		u.end(u.anyVoter())
		u.pause(0, 40*second)
	}
	operator := u.anyVoter()
	stops := []func(){u.createBeside(), u.backUpBeside()}
	written, stopWriter := u.writeOnceUndone(bad)
	err := u.undo(operator, undoMap, backup)
	switch {
	case err == nil:
		u.kept = restored
	case !down:
		u.violated("an undo succeeds in a healthy cluster", "%v", err)
	}
	if err == nil && u.chance(0.6) {
		select {
		case key := <-written:
			u.kept[key] = true
		case <-time.After(livePatience):
			u.violated("a write succeeds", "after the undo")
		}
	}
	victim := virtual.Pick(u.r, operator, operator, u.anyVoter())
	absent := u.where(func(node int) bool { return !u.runs(node) })
	u.c.Wipe(victim)
	for _, stop := range append(stops, stopWriter) {
		stop()
	}
	if len(written) > 0 {
		u.kept[<-written] = true
	}
	return u.start(absent...) && u.checkKeys(bad) && u.start(victim) && u.wait(u.all...)
}

// writeOnceUndone makes one write as soon as the map lacks the key bad, and then sends its key.
func (u *undoRun) writeOnceUndone(bad string) (written <-chan string, stop func()) {
	keys, done, cc := make(chan string, 1), false, u.c.Node(u.anyRunning())
	return keys, u.beside(50*ms, func(ctx context.Context) {
		if done {
			return
		}
		_ = liveWithMap(ctx, u.liveRig, cc, undoMap, func(m *kv.Map[[]byte]) error { // the loop tries again
			for {
				if _, err := m.Get(ctx, bad); errors.Is(err, kv.ErrNotFound) {
					break
				} else if err != nil || !virtual.Sleep(ctx, 50*ms) {
					return err
				}
			}
			key := u.unique("first")
			_, err := m.Put(ctx, key, nil)
			if done = err == nil; done {
				keys <- key
			}
			return err
		})
	})
}

// createBeside is a program that keeps making sure that the map exists.
func (u *undoRun) createBeside() (stop func()) {
	if u.chance(0.6) {
		return func() {}
	}
	cc := u.c.Node(u.anyRunning())
	return u.beside(20*ms, func(ctx context.Context) {
		if cc.CreateDataStructure(ctx, copycat.NamedID(undoMap)) == nil {
			u.violated("nobody creates a structure during its undo", "CreateDataStructure has succeeded")
		}
	})
}

// backUpBeside takes one backup of the cluster after another.
func (u *undoRun) backUpBeside() (stop func()) {
	if u.chance(0.5) {
		return func() {}
	}
	cc := u.c.Node(u.anyRunning())
	return u.beside(50*ms, func(ctx context.Context) {
		info, err := copycat.Backup(ctx, cc, new(bytes.Buffer), copycat.BackupOptions{})
		isMap := func(s copycat.BackupStructure) bool { return s.ID == *copycat.NamedID(undoMap) }
		if err == nil && !slices.ContainsFunc(info.Structures, isMap) {
			u.violated("a backup has a structure that is being undone", "it lists as deleted: %v", info.Deleted)
		}
	})
}

func (u *undoRun) checkKeys(bad string) bool {
	var found liveKeys
	node := u.anyVoter()
	readable := u.must("a structure outlives one node", node, func(ctx context.Context) (err error) {
		found, err = u.keys(ctx, u.c.Node(node), undoMap)
		return err
	})
	if lost := u.kept.without(found); readable && len(lost) > 0 {
		u.violated("no acknowledged write vanishes", "%v", lost)
	}
	if found[bad] && !u.kept[bad] {
		u.violated("an undo discards the later writes", "%s", bad)
	}
	return readable
}

// lastChange is a structure on channels whose state is its last change.
type lastChange struct {
	value   atomic.Pointer[[]byte]
	propose chan<- []byte
}

func openLastChange(_ context.Context, cc copycat.CopyCat) (*lastChange, error) {
	l := new(lastChange)
	l.value.Store(new([]byte))
	propose, commits, _, load, err := cc.SubscribeToDataStructure(copycat.NamedID(undoRegister), func() ([]byte, error) { return *l.value.Load(), nil })
	if err != nil {
		return nil, err
	}
	l.propose = propose
	go func() {
		for change := range commits {
			if change == nil {
				change, _ = load() // after an error the channel closes
			}
			l.value.Store(&change)
		}
	}()
	return l, nil
}

// undoChannels undoes a structure that a program reads through a keeper.
func (u *undoRun) undoChannels() {
	var keeper *copycat.Keeper[*lastChange]
	node := u.anyRunning()
	if !u.must("a keeper opens", node, func(ctx context.Context) (err error) {
		keeper, err = copycat.KeepOpen(ctx, u.c.Node(node), openLastChange)
		return err
	}) {
		return
	}
	defer u.close(keeper)
	await := func(want string, propose bool) {
		u.must("a keeper gets the state", node, func(ctx context.Context) error {
			l, err := keeper.Get(ctx)
			if err != nil || string(*l.value.Load()) == want {
				return err
			}
			if propose {
				l.propose <- []byte(want)
			}
			return errors.New("the state is not " + want)
		})
	}
	await("good", true)
	backup := u.backUp(undoRegister)
	await("bad", true)
	defer u.beside(10*ms, func(ctx context.Context) {
		if l, err := keeper.Get(ctx); err == nil && len(*l.value.Load()) == 0 {
			u.violated("a keeper hands out no empty copy", "on node %d", node)
		}
	})()
	if err := u.undo(u.anyVoter(), undoRegister, backup); err != nil {
		u.violated("an undo succeeds in a healthy cluster", "%v", err)
	}
	await("good", false)
}
