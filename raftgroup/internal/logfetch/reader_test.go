package logfetch

import (
	"slices"
	"testing"
	"time"
)

func TestReadBesideAFetchedPiece(t *testing.T) {
	t.Parallel()
	whole := Request{First: 5, End: 8, Whole: true, For: 2}
	for _, c := range []struct {
		name          string
		fetched, read Request
		maxBytes      uint64
		want          string
		isReleased    bool
	}{
		{"all of it", from(5, 2), from(5, 2), PieceBytes, "5-8", true},
		{"its beginning", from(5, 2), from(5, 2), 2 * quarter, "5-6", false},
		{"its end", from(5, 2), from(7, 2), PieceBytes, "7-8", true},
		{"up to the request's end", from(5, 2), Request{First: 6, End: 8}, PieceBytes, "6-7", false},
		{"one entry above the limit", from(5, 2), from(5, 2), 1, "5-5", false},
		{"for another member", from(5, 2), from(6, 3), PieceBytes, "6-8", true},
		{"before it", from(5, 2), from(4, 2), PieceBytes, "nothing", false},
		{"after it", from(5, 2), from(9, 2), PieceBytes, "nothing", false},
		{"from the cache", from(5, 2), from(cachedAt, 2), PieceBytes, "17-20", false},
		{"beyond the log", from(5, 2), Request{First: 5, End: 99}, PieceBytes, "outside the log", false},
		{"a whole request", whole, whole, PieceBytes, "5-7", true},
		{"a whole request from a piece that may be short", from(2, 2), whole, PieceBytes, "nothing", false},
		{"a part of a whole request's piece", whole, from(5, 3), PieceBytes, "nothing", false},
	} {
		r := newRig(t, 0)
		g := r.replica()
		g.Prepare(c.fetched)
		r.runAll()
		equal(t, c.name, g.read(c.read, c.maxBytes), c.want)
		equal(t, c.name+": released", r.pool.bytes == 0, c.isReleased)
		equal(t, c.name+": disk reads in the step", g.ownReads, 0)
	}
}

func TestReaderIsBusyUntilItsPieceIsRead(t *testing.T) {
	t.Parallel()
	r := newRig(t, 0)
	g := r.replica()
	equal(t, "idle at first", g.IsIdle(), true)
	g.Prepare(from(5, 2))
	equal(t, "idle during the fetch", g.IsIdle(), false)
	r.runAll()
	equal(t, "idle after the fetch", g.IsIdle(), false)
	g.read(from(5, 2), PieceBytes)
	equal(t, "idle after the read", g.IsIdle(), true)
}

func TestOnlyPrepareStartsAFetchAndOnlyOne(t *testing.T) {
	t.Parallel()
	r := newRig(t, 0)
	g := r.replica()
	equal(t, "a miss", g.read(from(1, 2), PieceBytes), "nothing")
	equal(t, "cached entries are ready", g.Prepare(from(cachedAt, 2)), true)
	equal(t, "an error is ready", g.Prepare(Request{First: 98, End: 99}), true)
	equal(t, "tasks", len(r.tasks), 0)
	for range 2 {
		equal(t, "ready during the fetch", g.Prepare(from(1, 2)), false)
	}
	r.runAll()
	equal(t, "ready after the fetch", g.Prepare(from(1, 2)), true)
	equal(t, "fetches and wake-ups", [2]int{g.fetches, g.wakeUp}, [2]int{1, 1})
}

func TestCallerMayAppendToWhatItReads(t *testing.T) {
	t.Parallel()
	r := newRig(t, 0)
	g := r.replica()
	g.Prepare(from(1, 2))
	r.runAll()
	list, _ := g.Read(from(1, 2), quarter)
	equal(t, "capacity", cap(list), 1)
}

func TestNewRequestReplacesTheMembersPiece(t *testing.T) {
	t.Parallel()
	r := newRig(t, 0)
	g := r.replica()
	g.Prepare(from(1, 2))
	g.Prepare(from(1, 3))
	g.Prepare(from(9, 2))
	r.runAll()
	equal(t, "fetches while one runs", g.fetches, 2)
	g.Prepare(from(9, 2))
	r.runAll()
	equal(t, "bytes", r.pool.bytes, 2*PieceBytes)
	equal(t, "the new piece", g.read(from(9, 2), PieceBytes), "9-12")
	equal(t, "the other member's piece", g.read(from(1, 3), PieceBytes), "1-4")
	r.expectEmpty()
}

func TestEntriesThatTheLogHasLostAreNotServed(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]uint64{"replaced": lastIndex + 1, "truncated": 8} {
		r := newRig(t, 0)
		g := r.replica()
		g.Prepare(from(5, 2))
		r.runAll()
		g.stored = slices.Concat(storedLog[:5], entries(6, end, 2, quarter))
		equal(t, name, g.read(Request{First: 5, End: 8}, PieceBytes), "nothing")
		r.expectEmpty()
	}
}

func TestStepReadsOnceAfterAFailedFetch(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name          string
		before, after func(*rig, *replica)
		want          string
	}{
		{"a corrupt entry", func(_ *rig, g *replica) { g.corrupt = true }, func(r *rig, _ *replica) { r.runAll() }, "corrupt"},
		{"an error that passes", func(_ *rig, g *replica) { g.corrupt = true }, func(r *rig, g *replica) { r.runAll(); g.corrupt = false }, "1-2"},
		{"a node that closes", func(r *rig, _ *replica) { r.closing = true }, func(*rig, *replica) {}, "1-2"},
		{"a read that hangs", func(*rig, *replica) {}, func(r *rig, _ *replica) { r.pass(hungAfter) }, "1-2"},
	} {
		r := newRig(t, 0)
		g := r.replica()
		c.before(r, g)
		g.Prepare(from(1, 2))
		c.after(r, g)
		equal(t, c.name+": ready", g.Prepare(from(1, 2)), true)
		equal(t, c.name+": other entries", g.read(from(2, 3), PieceBytes), "nothing")
		equal(t, c.name, g.read(from(1, 2), 2*quarter), c.want)
		r.runAll() // a hung read returns
		equal(t, c.name+": the next read", g.read(from(1, 2), PieceBytes), "nothing")
		equal(t, c.name+": wake-ups", g.wakeUp, 1)
		r.expectEmpty()
	}
}

func TestUnreadPieceExpires(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		use   func(*rig, *replica)
		stays time.Duration
	}{
		{"before the step", func(*rig, *replica) {}, hungAfter},
		{"after the step", func(_ *rig, g *replica) { g.OnWake() }, keepUnread},
		{"after another wake-up", func(r *rig, g *replica) { g.OnWake(); r.pass(time.Second); g.OnWake() }, keepUnread - time.Second},
		{"after a read", func(r *rig, g *replica) { g.OnWake(); r.pass(time.Second); g.read(from(1, 2), 1) }, keepUnread},
	} {
		r := newRig(t, 0)
		g := r.replica()
		g.Prepare(from(1, 2))
		r.runAll()
		c.use(r, g)
		r.pass(c.stays - 1)
		equal(t, c.name+": bytes", r.pool.bytes, PieceBytes)
		r.pass(1)
		r.expectEmpty()
		equal(t, c.name, g.read(from(1, 2), PieceBytes), "nothing")
	}
}

func TestPieceOfARemovedReplicaIsReleasedAtOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t, 0)
	g := r.replica()
	g.Prepare(from(1, 2))
	g.closed = true
	r.runAll()
	r.expectEmpty()
}
