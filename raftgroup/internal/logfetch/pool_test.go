package logfetch

import "testing"

// crowd has so many replicas request a piece for one member.
func (r *rig) crowd(replicas int, member byte) (list []*replica) {
	for range replicas {
		g := r.replica()
		g.Prepare(from(1, member))
		list = append(list, g)
	}
	return list
}

func TestPoolBoundsFetchesAndMemory(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name            string
		limit           int64
		lanes           byte
		running, pieces int
	}{
		{"one lane", 32 * PieceBytes, 1, maxRunningInLane, 16},
		{"three lanes", 32 * PieceBytes, 3, maxRunning, 24},
		{"many lanes", 32 * PieceBytes, 50, maxRunning, 32},
		{"a tiny limit", 1, 1, 2, 2},
	} {
		r := newRig(t, c.limit)
		for lane := range c.lanes {
			r.crowd(40, lane)
		}
		equal(t, c.name+": running", len(r.tasks), c.running)
		r.runAll()
		equal(t, c.name+": bytes", r.pool.bytes, int64(c.pieces)*PieceBytes)
	}
}

func TestSmallPiecesCountWithTheirSize(t *testing.T) {
	t.Parallel()
	r := newRig(t, 0)
	small := entries(1, lastIndex+1, 1, 100)
	for range 100 {
		g := r.replica()
		g.stored = small
		g.Prepare(from(1, 2))
	}
	r.runAll()
	equal(t, "bytes", r.pool.bytes, 100*lastIndex*100)
}

func TestLaneServesItsReplicasInOrder(t *testing.T) {
	t.Parallel()
	r := newRig(t, 0)
	list := r.crowd(10, 2)
	list[5].Prepare(from(3, 2)) // keeps its place
	for i, g := range list {
		r.runAll()
		req, want := from(1, 2), "1-4"
		if i == 5 {
			req, want = from(3, 2), "3-6"
		}
		equal(t, "its piece", g.read(req, PieceBytes), want)
	}
	r.expectEmpty()
}

func TestFullLaneDelaysNoOther(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Lane){
		"another node":   func(l *Lane) { l.Node[0]++ },
		"recent entries": func(l *Lane) { l.Class = Recent },
		"the catalog":    func(l *Lane) { l.Class = Catalog },
	} {
		r := newRig(t, 0)
		g := r.crowd(100, 2)[99]
		r.runAll()
		req := from(1, 2)
		change(&req.Lane)
		g.Prepare(req)
		r.runAll()
		equal(t, name, g.read(req, PieceBytes), "1-4")
	}
}

// More lanes wait than the pool has memory for. Each is served before any is served twice.
func TestLanesTakeTurns(t *testing.T) {
	t.Parallel()
	r := newRig(t, 0)
	var first, second []*replica
	for lane := range byte(leastLimit / PieceBytes) { // they fill the pool
		first = append(first, r.crowd(1, 100+lane)...)
	}
	for lane := range byte(10) {
		both := r.crowd(2, lane)
		first, second = append(first, both[0]), append(second, both[1])
	}
	for _, g := range append(first, second...) {
		r.runOne()
		equal(t, "the next piece", g.read(from(1, 0), PieceBytes), "1-4")
	}
	r.expectEmpty()
}

func TestHungFetchesBlockTheirLaneForAWhile(t *testing.T) {
	t.Parallel()
	r := newRig(t, 32*PieceBytes)
	g := r.crowd(maxRunningInLane+1, 2)[maxRunningInLane]
	r.tasks = nil
	r.pass(hungAfter - 1)
	equal(t, "tasks", len(r.tasks), 0)
	r.pass(1)
	r.runAll()
	equal(t, "the piece behind them", g.read(from(1, 2), PieceBytes), "1-4")
}

func TestWakeNextWakesTheOtherHoldersInTurn(t *testing.T) {
	t.Parallel()
	r := newRig(t, 32*PieceBytes)
	list, elsewhere := r.crowd(3, 2), r.crowd(1, 3)[0]
	r.runAll()
	running := r.crowd(1, 2)[0]
	for range 3 {
		list[0].WakeNext(from(1, 2).Lane)
	}
	list[0].WakeNext(from(1, 9).Lane)
	got := [5]int{list[0].wakeUp, list[1].wakeUp, list[2].wakeUp, elsewhere.wakeUp, running.wakeUp}
	equal(t, "wake-ups, of which each fetch made one", got, [5]int{1, 3, 2, 1, 0})
}

// Replicas whose entries are cached once slept until their next tick, and left the link idle.
func TestWakeNextWakesAReplicaWithoutEntriesOnce(t *testing.T) {
	t.Parallel()
	r, req := newRig(t, 0), from(1, 2)
	acknowledged, first, second := r.replica(), r.replica(), r.replica()
	for _, g := range []*replica{first, second, first} {
		g.AwaitCapacity(req.For, req.Lane)
	}
	for _, want := range [][2]int{{1, 0}, {1, 1}, {1, 1}} {
		acknowledged.WakeNext(req.Lane)
		equal(t, "wake-ups", [2]int{first.wakeUp, second.wakeUp}, want)
	}
	r.expectEmpty()
}

func TestFetchReplacesTheWaitForCapacity(t *testing.T) {
	t.Parallel()
	r, req := newRig(t, 0), from(1, 2)
	g := r.replica()
	g.AwaitCapacity(req.For, req.Lane)
	equal(t, "prepared", g.Prepare(req), false)
	g.AwaitCapacity(req.For, req.Lane)
	r.runAll()
	equal(t, "its piece", g.read(req, PieceBytes), "1-4")
	r.expectEmpty()
}
