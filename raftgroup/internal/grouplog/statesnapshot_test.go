package grouplog

import (
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/internal/grouppb"
)

func TestAnnounce(t *testing.T) {
	t.Parallel()
	node := nodeN(2)
	announce := func(index, commits uint64) []byte {
		return record(t, KindSnapshotAnnounce, &grouppb.SnapshotAnnounce{Ref: EncodeRef(SnapshotRef{Index: index, Commits: commits}), Node: node[:]})
	}
	request := func(session uint64) []byte {
		return record(t, KindSnapshotRequest, &grouppb.SnapshotRequest{Session: session})
	}
	s, log := newTestState(), newMemLog()
	apply := func(data []byte) Outcome { t.Helper(); return mustApply(t, s, log.add(data)) }
	apply(openRecord(t, 1, nodeN(1), 1))
	apply(EncodeBatch(nil, 1, 1, 0, items("abc", "de")))
	if o := apply(request(99)); o.OK || s.Request != nil {
		t.Fatal("asked a session that is not there")
	}
	if o := apply(request(1)); !o.OK || s.Request.Index != 4 || s.Request.commits != 2 || s.Request.bytes != 5 {
		t.Fatalf("request %+v", s.Request)
	}
	apply(EncodeBatch(nil, 1, 3, 0, items("fgh")))
	for _, lie := range []struct{ index, commits uint64 }{{6, 3}, {7, 3}, {1 << 60, 3}, {4, 4}, {4, 1 << 60}} {
		if o := apply(announce(lie.index, lie.commits)); o.OK {
			t.Fatalf("snapshot %d of commit %d was believed at entry %d, commit %d", lie.index, lie.commits, o.Index, s.Commits)
		}
	}
	if o := apply(announce(4, 2)); !o.OK || o.Node != node || o.Announce.Index != 4 || s.Request != nil || s.Announced.bytes != 5 {
		t.Fatalf("%+v, announced %+v", o, s.Announced)
	}
	if o := apply(announce(4, 2)); o.OK {
		t.Fatal("a second identity of one index")
	}
	if o := apply(announce(3, 2)); o.OK {
		t.Fatal("an older snapshot")
	}
	if s.SnapshotDue() {
		t.Fatal("due again at once")
	}
}

// A state of 1 GB is not written again for each 64 MiB of changes, or 100,000 of them.
func TestSnapshotDueByItsSize(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		size           int64
		commits, bytes uint64 // since that snapshot
		due            bool
	}{
		{1 << 10, 99_999, 1 << 20, false},
		{1 << 10, 100_000, 1 << 20, true},
		{10 << 20, 100_000, 10 << 20, false},
		{10 << 20, 100_000, 20 << 20, true},
		{64 << 20, 100_000, 1 << 20, false},
		{64 << 20, 1, 64 << 20, true},
		{1 << 30, 100_000, 1 << 20, false},
		{1 << 30, 1000, 500 << 20, false},
		{1 << 30, 1000, 512 << 20, true},
		{1 << 30, 16_000_000, 16_000_000, true}, // few bytes, but many entries
		{10 << 30, 1000, 1023 << 20, false},
		{10 << 30, 1000, 1 << 30, true},
	} {
		s := newTestState()
		s.Announced = Announcement{Ref: SnapshotRef{Index: 5, Commits: 7, Size: c.size}, bytes: 11}
		s.Index, s.Commits, s.bytes = 5+c.commits, 7+c.commits, 11+c.bytes
		if s.SnapshotDue() != c.due {
			t.Errorf("%+v: the contrary", c)
		}
	}
}

// An explicit count holds, and a larger SnapshotBytes allows a longer replay.
func TestExplicitSnapshotOptionsHold(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		options     Options
		size        int64
		commits     uint64 // of 10 bytes each
		due, costly bool
	}{
		{Options{}, 100, 1000, false, false},
		{Options{}, 100, 1024, false, true},
		{Options{}, 1 << 20, 1024, false, false},
		{Options{SnapshotEntries: 50_000}, 100, 49_999, false, false},
		{Options{SnapshotEntries: 50_000}, 50 << 20, 50_000, true, false},
		{Options{SnapshotBytes: 1 << 30}, 100, 49_999, false, false},
		{Options{SnapshotBytes: 1 << 20}, 1 << 20, 104_858, true, true},
	} {
		s := newTestState()
		s.Options, s.Announced = c.options.WithDefaults(), Announcement{Ref: SnapshotRef{Size: c.size}}
		s.Index, s.Commits, s.bytes = c.commits, c.commits, 10*c.commits
		if due, costly := s.SnapshotDue(), s.IsReplayCostly(c.size); due != c.due || costly != c.costly {
			t.Errorf("%+v: due %t, costly %t", c, due, costly)
		}
	}
}

// Subscriptions that come and go without a commit fill the log too: a snapshot
// is due, so that it can be compacted.
func TestSnapshotDueWithoutCommits(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	s.Options.SnapshotEntries = 10
	node := nodeN(1)
	opened := uint64(0)
	for i := range uint64(minLogDue) {
		if s.SnapshotDue() {
			t.Fatalf("due after %d entries", i)
		}
		if opened == 0 {
			opened = mustApply(t, s, log.add(record(t, KindSessionOpen, &grouppb.SessionOpen{Node: node[:], Incarnation: 1}))).Session
			continue
		}
		mustApply(t, s, log.add(record(t, KindSessionClose, &grouppb.SessionClose{Session: opened})))
		opened = 0
	}
	if !s.SnapshotDue() || s.Commits > 0 {
		t.Fatalf("not due after %d entries", s.Index)
	}
	s.Announced.Ref.Index = s.Index
	if s.SnapshotDue() {
		t.Fatal("due again at once")
	}
	s.Options.SnapshotEntries = 1 << 63 // means: never, by commits
	s.Index += 1 << 20
	if s.SnapshotDue() {
		t.Fatal("the bound has wrapped around")
	}
	if s.Index += 1 << 40; !s.SnapshotDue() {
		t.Fatal("not due, however long the log is")
	}
}

// Empty changes take room in the log, too.
func TestSnapshotDueAfterEmptyChanges(t *testing.T) {
	t.Parallel()
	s := newTestState()
	s.Announced.Ref.Size = 200 << 20
	if s.Index, s.Commits = 10_000, 10_000*4096; !s.SnapshotDue() {
		t.Error("not due behind 160 MB of log")
	}
}

// An announcement that answers an older request leaves the newer one standing.
func TestLateMakerDoesNotEndTheNextRequest(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	apply := func(data []byte) Outcome { t.Helper(); return mustApply(t, s, log.add(data)) }
	node := nodeN(1)
	apply(openRecord(t, 1, node, 1))
	apply(record(t, KindSnapshotRequest, &grouppb.SnapshotRequest{Session: 1}))
	apply(EncodeBatch(nil, 1, 1, 0, items("abc")))
	apply(record(t, KindSnapshotRequest, &grouppb.SnapshotRequest{Session: 1, Attempt: 1}))
	if o := apply(record(t, KindSnapshotAnnounce, &grouppb.SnapshotAnnounce{Ref: EncodeRef(SnapshotRef{Index: 2}), Node: node[:]})); !o.OK {
		t.Fatalf("%+v", o)
	}
	if s.Request == nil || s.Request.Index != 4 {
		t.Fatalf("request %+v", s.Request)
	}
}

func TestLargeStatePostponesSnapshotsUnlessOptionsWantAShortLog(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		options          Options
		last, log, state int64 // in MiB
		postponed        bool
	}{
		{Options{}, 100, 199, 100, true},
		{Options{}, 100, 200, 100, false},
		{Options{}, 1000, 511, 1000, true},
		{Options{}, 1000, 512, 1000, false},
		{Options{}, 10, 15, 10, false},
		{Options{}, 200, 1, 50, false}, // after a purge
		{Options{SnapshotEntries: 50_000}, 100, 100, 100, false},
		{Options{SnapshotBytes: 32 << 20}, 100, 100, 100, false},
		{Options{SnapshotEntries: 1 << 40}, 100, 199, 100, true},
		{Options{SnapshotBytes: 1 << 30}, 300, 1023, 300, true},
		{Options{SnapshotBytes: 1 << 30}, 300, 1024, 300, false},
	} {
		s := newTestState()
		s.Options = c.options.WithDefaults()
		s.Announced = Announcement{Ref: SnapshotRef{Size: c.last << 20}}
		s.bytes = uint64(c.log << 20)
		if got := s.MayPostponeSnapshot(c.state << 20); got != c.postponed {
			t.Errorf("%+v: postponed is %t", c, got)
		}
	}
}

func TestLargerSnapshotBytesNeverBringsASnapshotSooner(t *testing.T) {
	t.Parallel()
	sizes := []uint64{1 << 10, 1 << 20, 32 << 20, 50 << 20, 64 << 20, 65 << 20, 300 << 20, 512 << 20, 1 << 30, 10 << 30}
	for _, entries := range []uint64{1000, defaults.SnapshotEntries, 1 << 40} {
		for _, commits := range []uint64{1, 5000, 200_000} {
			for _, size := range sizes {
				for _, log := range sizes {
					s := newTestState()
					s.Announced.Ref.Size, s.Index, s.Commits, s.bytes = int64(size), commits, commits, log
					s.Options.SnapshotEntries = entries
					limits := sizes
					if entries < defaults.SnapshotEntries { // see TestSmallSnapshotBytesMakesACountWait
						limits = sizes[slices.Index(sizes, defaults.SnapshotBytes):]
					}
					checkLargerLimitsWaitLonger(t, s, limits)
				}
			}
		}
	}
}

func checkLargerLimitsWaitLonger(t *testing.T, s *State, limits []uint64) {
	t.Helper()
	size := s.Announced.Ref.Size
	for rule, asks := range map[string]func() bool{
		"due":           s.SnapshotDue,
		"costly":        func() bool { return s.IsReplayCostly(size) },
		"not postponed": func() bool { return !s.MayPostponeSnapshot(size) },
	} {
		asked := true
		for _, limit := range limits {
			if s.Options.SnapshotBytes = limit; asks() && !asked {
				t.Fatalf("a state of %d bytes, %d commits of %d bytes: %s only from %+v on", size, s.Commits, s.bytes, rule, s.Options)
			}
			asked = asks()
		}
	}
}

// A structure keeps its options, so one that was created with both limits below the defaults must go on waiting.
func TestSmallSnapshotBytesMakesACountWait(t *testing.T) {
	t.Parallel()
	s := newTestState()
	s.Options = Options{SnapshotEntries: 1000, SnapshotBytes: 1 << 20}.WithDefaults()
	s.Announced.Ref.Size, s.Index, s.Commits = 50<<20, 20_000, 20_000
	for log, want := range map[uint64]bool{2 << 20: false, 25 << 20: true} {
		if s.bytes = log; s.SnapshotDue() != want {
			t.Errorf("after %d bytes: due is %t, want %t", log, !want, want)
		}
	}
}
