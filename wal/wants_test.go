package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
)

// TestWants takes random steps on a disk that fills up, with a want of descriptors now and
// then, and with crashes also while the log opens; half of the seeds end with a bit that rots
// behind a seal. Whatever comes, groups hold what was answered, or are set aside.
func TestWants(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	for seed := range uint64(60) {
		w := newWanting(t, seed)
		w.run()
		w.close()
		if t.Failed() {
			return
		}
	}
}

// wanting is a log that is short of something, and the model of what it must hold.
type wanting struct {
	*rig
	seed    uint64
	rng     *rand.Rand
	m       model
	fresh   []uint64 // groups without anything
	highest uint64   // number given out so far
	trace   []string
}

func newWanting(t *testing.T, seed uint64) *wanting {
	w := &wanting{seed: seed, rng: rand.New(rand.NewPCG(seed, 77)), m: model{}}
	w.rig = newRig(t, func(o *Options) {
		o.SegmentSize, o.HotBytes, o.GroupQuota = 16<<10, 40<<10, 2<<10
		o.CacheBytes = []int64{1, 4 << 10, 1 << 20}[w.rng.IntN(3)]
		o.ReserveBytes = uint64(1 + w.rng.IntN(2)*20<<10)
	})
	return w
}

func (w *wanting) close() {
	w.fs.SetFault(nil)
	_ = w.log.Close()
	w.log = nil
}

func (w *wanting) note(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
}

// bad fails the test, with the last steps.
func (w *wanting) bad(format string, args ...any) {
	w.t.Helper()
	w.t.Errorf("seed %d: %s\n%s", w.seed, fmt.Sprintf(format, args...), strings.Join(w.trace[max(0, len(w.trace)-40):], "\n"))
}

func (w *wanting) run() {
	w.t.Helper()
	for range 150 {
		switch k := w.rng.IntN(24); {
		case k < 2:
			w.newGroup()
		case k < 12:
			w.update()
		case k < 14:
			w.reclaim()
		case k == 14:
			if err := w.log.Seal(); err != nil && !errors.Is(err, ErrDiskFull) {
				w.bad("seal: %v", err)
			}
			w.note("seal")
		case k == 15:
			room := int64(w.rng.IntN(40 << 10))
			w.fs.SetCapacity(w.fs.Used() + room)
			w.note("room for %d", room)
		case k == 16:
			w.fs.SetCapacity(0)
			w.fs.SetFault(nil)
			w.note("room and descriptors")
		case k == 17:
			w.fs.SetFault(func(op memfs.Op, name string, _, _ int64) error {
				if op == memfs.OpCreate || op == memfs.OpOpen {
					return &fs.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
				}
				return nil
			})
			w.note("no descriptors")
		case k < 20:
			w.move()
		case k == 20:
			w.fs.SetFault(nil)
			if err := w.log.Close(); err != nil && !errors.Is(err, ErrDiskFull) {
				w.bad("close: %v", err)
			}
			w.note("reopen")
			w.reopened()
			w.compare("after a reopening")
		case k == 21 && w.seed%2 == 0:
			if w.rot() {
				return
			}
		default:
			w.lose(k >= 22)
		}
		if w.t.Failed() {
			return
		}
	}
}

func (w *wanting) reopened() {
	w.t.Helper()
	l, err := w.tryOpen()
	if err != nil {
		w.t.Fatalf("seed %d: open: %v\n%s", w.seed, err, strings.Join(w.trace[max(0, len(w.trace)-40):], "\n"))
	}
	w.log, w.fresh = l, nil
}

func (w *wanting) compare(when string) {
	w.t.Helper()
	w.fs.SetFault(nil)
	if d := (&machine{rig: w.rig}).difference(w.m); d != "" {
		w.bad("%s: %s", when, d)
	}
}

// any is one of the groups, if there is one.
func (w *wanting) any() (uint64, bool) {
	all := w.fresh
	for n := range w.m {
		all = append(slices.Clip(all), n)
	}
	if slices.Sort(all); len(all) == 0 {
		return 0, false
	}
	return all[w.rng.IntN(len(all))], true
}

func (w *wanting) newGroup() {
	if len(w.m)+len(w.fresh) >= 6 {
		return
	}
	n, err := w.log.NewGroup()
	w.note("new group %d: %v", n, err)
	if err != nil {
		return
	}
	if n <= w.highest {
		w.bad("number %d after %d", n, w.highest)
	}
	w.highest, w.fresh = n, append(w.fresh, n)
}

func (w *wanting) update() {
	n, ok := w.any()
	if !ok {
		return
	}
	u := w.draw(n)
	switch err := w.tried(u); {
	case err == nil:
		w.m.apply(&u)
		w.fresh = slices.DeleteFunc(w.fresh, func(n uint64) bool { return n == u.Group })
	case errors.Is(err, ErrDiskFull):
		_, _ = w.log.State(u.Group)
	default:
		w.bad("update: %v", err)
	}
}

func (w *wanting) tried(u Update) error {
	err := w.try(u)
	w.note("update %d, remove %v, compact %v, %d entries, %v: %v", u.Group, u.Remove, u.Compact, len(u.Entries), u.HardState, err)
	return err
}

// draw makes an update that a raft group could make.
func (w *wanting) draw(n uint64) Update {
	u, g := Update{Group: n}, w.m[n]
	if g == nil {
		g = &modelGroup{}
	}
	last, commit, term := g.last(), g.commit(), g.hs.GetTerm()
	switch kind := w.rng.IntN(40); {
	case kind == 0:
		u.Remove = true
		return u
	case kind < 9: // up to what is committed, or behind the end: a snapshot was installed
		i := g.mark.Index + w.rng.Uint64N(last+6-g.mark.Index)
		c := Mark{Index: i, Term: term + 1}
		if i <= last {
			c.Index = min(i, commit)
			c.Term = g.term(c.Index)
		}
		u.Compact = &c
		last, commit = max(last, c.Index), max(commit, c.Index)
	default:
		term += w.rng.Uint64N(2)
		first := last + 1
		if w.rng.IntN(4) == 0 {
			first = commit + 1 + w.rng.Uint64N(last+1-commit)
		}
		count := w.rng.Uint64N(7)
		for i := range count {
			u.Entries = append(u.Entries, entry(n, first+i, term, []int{0, 1, 30, 300, 3000}[w.rng.IntN(5)]))
		}
		if count > 0 {
			last = first + count - 1
		}
	}
	if u.Compact != nil || w.rng.IntN(2) == 0 {
		u.HardState = hard(term, w.rng.Uint64N(4), commit+w.rng.Uint64N(last+1-commit))
	}
	if w.rng.IntN(6) == 0 {
		u.Meta = fmt.Append(nil, "meta", w.rng.Uint64N(100))
	}
	return u
}

func (w *wanting) reclaim() {
	for more := true; more; {
		var err error
		more, err = w.log.Reclaim()
		w.note("reclaim: %v, %v", more, err)
		if err != nil && !errors.Is(err, ErrDiskFull) && !noDescriptor(err) {
			w.bad("reclaim: %v", err)
		}
		more = more && err == nil
	}
}

// move has what the oldest segment holds go elsewhere, with updates in between.
func (w *wanting) move() {
	l := w.log
	if len(l.index.order) < 2 || l.reclaimer.emptyAllTrash() != nil {
		return
	}
	jobs, err := l.reclaimer.planMove(l.index.order[0], w.rng.IntN(2) == 0)
	if err == nil {
		err = l.reclaimer.putCold(jobs, nil)
	}
	if err != nil {
		if !errors.Is(err, ErrDiskFull) {
			w.bad("plan: %v", err)
		}
		for i := range jobs {
			l.index.giveUp(&jobs[i])
		}
		return
	}
	for range w.rng.IntN(4) {
		w.update()
	}
	if err = l.writer.carry(jobs); err != nil && !errors.Is(err, ErrDiskFull) {
		w.bad("carry: %v", err)
	}
	w.note("carry of %d: %v", len(jobs), err)
}

// lose ends it as a power failure does, perhaps with an update under way, and perhaps again and again while it opens.
func (w *wanting) lose(amid bool) {
	var under *Update
	if n, ok := w.any(); ok && amid {
		u := w.draw(n)
		under = &u
		w.fs.SetFault(w.broken())
		_ = w.tried(u)
		w.fs.SetFault(nil)
	}
	old := w.log
	w.fs, w.cold = w.fs.Crash(w.rng.Uint64()), w.cold.Crash()
	_ = old.Close()
	w.note("crash")
	switch w.rng.IntN(3) {
	case 0:
		w.fs.SetCapacity(w.fs.Used() + int64(w.rng.IntN(20<<10)))
		w.note("on a full disk")
	case 1:
		w.fs.SetCapacity(0)
	}
	for range w.rng.IntN(3) {
		w.loseAmidOpen()
	}
	w.reopened()
	if under != nil { // which may have come through, or not
		next := w.m.clone()
		next.apply(under)
		if (&machine{rig: w.rig}).difference(next) == "" {
			w.m = next
		}
	}
	w.compare("after a crash")
}

// broken is a disk that fails a sync, or in the middle of a write.
func (w *wanting) broken() func(memfs.Op, string, int64, int64) error {
	what := []memfs.Op{memfs.OpSync, memfs.OpWrite}[w.rng.IntN(2)]
	return func(op memfs.Op, _ string, _, n int64) error {
		switch {
		case op != what:
			return nil
		case op == memfs.OpWrite && n > 1:
			return &memfs.PartialWrite{N: w.rng.IntN(int(n)), Err: errors.New("injected")}
		}
		return errors.New("injected")
	}
}

func (w *wanting) loseAmidOpen() {
	left, seed := w.rng.IntN(25), w.rng.Uint64()
	var then *memfs.FS
	w.fs.SetFault(func(op memfs.Op, _ string, _, _ int64) error {
		if op == memfs.OpRead || op == memfs.OpFree || op == memfs.OpOpen {
			return nil
		}
		if left--; left < 0 && then == nil {
			then = w.fs.Crash(seed)
		}
		return nil
	})
	w.reopened()
	if then == nil {
		then = w.fs.Crash(seed)
	}
	w.fs.SetFault(nil)
	dead := w.log
	w.fs = then
	_ = dead.Close()
	w.note("crash while it opened")
}

// rot loses the power behind a seal, and flips a bit. It reports whether that was found: then groups may
// be set aside, and all others hold what they did.
func (w *wanting) rot() (found bool) {
	if err := w.log.Seal(); err != nil || w.log.writer.active == nil {
		return false
	}
	ends := make(map[string]int64)
	for _, s := range w.log.index.order {
		ends[s.name] = s.end
	}
	old := w.log
	w.fs, w.cold = w.fs.Crash(w.rng.Uint64()), w.cold.Crash()
	_ = old.Close()
	w.fs.SetCapacity(0)
	names, _ := w.segmentFiles()
	name := names[w.rng.IntN(len(names))]
	off := w.rng.Int64N(ends[name])
	if w.rng.IntN(2) == 0 {
		off = w.rng.Int64N(min(100, ends[name]))
	}
	w.flip(name, off)
	w.note("crash, and rot at %d of %s of %v", off, name, names)
	w.reopened()
	if len(w.log.Suspects())+len(w.log.Damages()) == 0 {
		w.compare("after rot that nobody has seen")
		return false
	}
	for _, st := range w.log.Groups() {
		if w.m[st.Group] == nil {
			w.bad("group %d is back; %v", st.Group, w.log.Damages())
		} else if d := (&machine{rig: w.rig}).groupDifference(st, w.m[st.Group]); d != "" {
			w.bad("group %d: %s; %v", st.Group, d, w.log.Damages())
		}
	}
	return true
}
