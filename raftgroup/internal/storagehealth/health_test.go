package storagehealth

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/wal"
)

// fundsOf has a budget of so many bytes for each purpose.
func fundsOf(bytes uint64) Funds { return Funds{new(Budget), bytes * budgetShare} }

// appendAt is the update that adds an entry while the commit index is 5.
func appendAt(index uint64) *wal.Update {
	return &wal.Update{Entries: []*raftpb.Entry{{Index: &index}}, HardState: &raftpb.HardState{Commit: new(uint64(5))}}
}

// liveMembers has the nodes of a state's members alive.
func liveMembers(st *grouplog.State) func() []api.Node {
	return func() (nodes []api.Node) {
		for _, node := range st.Members {
			nodes = append(nodes, api.Node{ID: node})
		}
		return nodes
	}
}

func TestFullDiskStallsUntilThereIsSpace(t *testing.T) {
	t.Parallel()
	var h State
	if !h.MayWrite() || !h.MayProposeChanges() || !h.IsIdle() || h.WriteError() != nil {
		t.Fatal("the zero value is not healthy")
	}
	now, budget := fixture.T0, fundsOf(100)
	fund := func() bool { return h.Fund(appendAt(6), 1, now, 0, budget) }
	if !h.Stall(1, now, false) || h.MayWrite() || h.MayProposeChanges() || h.IsIdle() || !errors.Is(h.WriteError(), wal.ErrDiskFull) {
		t.Fatal("a refused append does not stall the replica")
	}
	if !h.MayProposeBase(10, 10) || h.MayProposeBase(11, 10) {
		t.Error("not exactly the small bases may use the reserve")
	}
	if !h.TakeNotice(now) || h.TakeNotice(now) || !h.TakeNotice(now.Add(noticeInterval)) {
		t.Error("not one notice per interval")
	}
	if h.Tick(now, true) || h.Resume(now, 0, fund) || h.EndShortage() {
		t.Fatal("the stall ends without a reason")
	}
	if !h.Tick(now, false) || h.EndShortage() || !h.Resume(now, 0, fund) || !h.EndShortage() || !h.IsIdle() {
		t.Fatal("the stall does not end before the shortage, once there is space")
	}
	h.Stall(1, now, false)
	if h.Fail(api.ErrGroupFailed); !errors.Is(h.WriteError(), api.ErrGroupFailed) {
		t.Errorf("a failed replica reports %v", h.WriteError())
	}
}

func TestReasonsToUseTheReserve(t *testing.T) {
	t.Parallel()
	now, st := fixture.T0, fixture.NewTestState()
	for name, c := range map[string]struct {
		reason  func(*State)
		callers bool
		most    int64 // the largest append that is written; -1: any
	}{
		"none":                    {func(*State) {}, false, 0},
		"a caller":                {func(*State) {}, true, 100},
		"a full quorum":           {func(h *State) { h.OnNotice(1, 2, true, now) }, false, -1},
		"an old notice":           {func(h *State) { h.OnNotice(1, 2, true, now.Add(-noticeLifetime)) }, false, 0},
		"a smaller snapshot":      {func(h *State) { h.SeekSmaller(9, 50, now) }, false, 50},
		"a snapshot that is held": {func(h *State) { h.SeekSmaller(5, 50, now) }, false, 0},
		"an exhausted reserve":    {func(h *State) { h.Stall(1, now, true) }, true, 0},
	} {
		for _, size := range []int64{1, 50, 51, 100, 101} {
			var h State
			h.Stall(1, now, false)
			c.reason(&h)
			h.Tick(now, true)
			h.Assess(st, liveMembers(st), c.callers, false)
			u := appendAt(6)
			fund := func() bool { return h.Fund(u, size, now, 5, fundsOf(100)) }
			want := c.most < 0 || size <= c.most
			if got := h.Resume(now, 5, fund); got != want || h.MayWrite() != want || u.UseReserve != want {
				t.Errorf("%s: an append of %d bytes is written: %t", name, size, got)
			}
		}
	}
}

func TestFullDisksOfOtherMembers(t *testing.T) {
	t.Parallel()
	var h State
	st := fixture.NewTestState()
	stopping := func() int {
		return len(slices.DeleteFunc(liveMembers(st)(), func(n api.Node) bool { return !h.IsStoppedBy(st, n.ID) }))
	}
	h.OnNotice(1, 2, true, fixture.T0)
	if h.Assess(st, liveMembers(st), false, false); !h.MayProposeChanges() || !h.GoesOnWithout(st, st.Members[2]) || h.GoesOnWithout(st, st.Members[3]) || stopping() != 0 {
		t.Error("the group does not go on without one of three voters")
	}
	h.OnNotice(1, 3, true, fixture.T0)
	if h.Assess(st, liveMembers(st), false, false); h.MayProposeChanges() || !h.MayWrite() || h.GoesOnWithout(st, st.Members[2]) || stopping() != 2 {
		t.Error("the group goes on without two of three voters")
	}
}

func TestCatchUpInAFullQuorumHasABudgetUnlessTheGroupNeedsIt(t *testing.T) {
	t.Parallel()
	const learner, most = 9, 10
	now, st := fixture.T0, fixture.NewTestState()
	oneIsDown := func() []api.Node { return []api.Node{{ID: st.Members[1]}, {ID: st.Members[2]}} }
	for name, c := range map[string]struct {
		self             id.Replica
		live             func() []api.Node
		callers, catalog bool
		want             int // appends of 50 bytes
	}{
		"all voters run":                {self: 1, live: liveMembers(st), want: 2},
		"callers have their own budget": {self: 1, live: liveMembers(st), callers: true, want: 4},
		"a voter is down":               {self: 1, live: oneIsDown, want: most},
		"a learner beside a dead voter": {self: learner, live: oneIsDown, want: 2},
		"the catalog":                   {self: 1, live: liveMembers(st), catalog: true, want: most},
	} {
		var h State
		h.Stall(c.self, now, false)
		h.OnNotice(c.self, 2, true, now)
		h.Assess(st, c.live, c.callers, c.catalog)
		funds, got := fundsOf(100), 0
		for got < most && h.Fund(appendAt(5), 50, now, 0, funds) {
			got++
		}
		if got != c.want {
			t.Errorf("%s: %d appends are written, want %d", name, got, c.want)
		}
		if !h.Fund(appendAt(6), 50, now, 0, funds) {
			t.Errorf("%s: an entry that waits for its commit is refused", name)
		}
		if funds.Reset(); !h.Fund(appendAt(5), 50, now, 0, funds) {
			t.Errorf("%s: the budget has not returned", name)
		}
	}
}
