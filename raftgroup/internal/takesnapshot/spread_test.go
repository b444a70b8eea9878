package takesnapshot

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

var wantedRef = &grouppb.SnapshotRef{Index: 9, Commits: 5}

const never = 24 * time.Hour

// member is the script of one replica. Times count from the start of the call.
type member struct {
	holdsAt       time.Duration // it has the snapshot from then on
	skipped       bool          // but only once it was told to fetch it
	receivesUntil time.Duration
	pending       bool          // it says that it is about to fetch
	silent        bool          // no RPC gets an answer
	hangs         bool          // likewise, and each lasts until its context ends
	dead          bool          // likewise, and gossip knows that
	joinsAt       time.Duration // it is no member before
	leavesAt      time.Duration // unless zero, it is then removed, and has no replica
	dropsAt       time.Duration // its older log is in use until then
	erasesUntil   time.Duration // it then erases its WAL
	stepsUntil    time.Duration // and makes progress with that
	ignoresDrop   bool          // it answers without a confirmation
	seedsUntil    time.Duration // until then it has no replica, and fetches an older snapshot
	isEmpty       bool          // it has no replica, and no files
	isOld         bool          // likewise, and it runs release 0.14
	saidFarewell  bool          // it is dead, and a member until the leader dismisses it
}

// scriptedGroup is the network, gossip and clock of a call. The snapshot is announced, and no subscriber is left.
type scriptedGroup struct {
	api.Network
	api.Directory
	members []member
	drop    bool // Call.DropOlder
	began   time.Time
	told    sync.Map // of the nodes that were told to fetch

	firstDrop   atomic.Pointer[time.Duration] // when the first node was first asked to drop
	busyUntil   time.Duration                 // the leader takes no membership change before
	isDismissed atomic.Bool
}

func memberNode(i int) id.Node { return id.Node{byte(i + 1)} }

func (g *scriptedGroup) Now() time.Time                 { return time.Now() }
func (g *scriptedGroup) Holders(id.Structure) []id.Node { return nil }

func (g *scriptedGroup) Nodes() (live []api.Node) {
	for i, m := range g.members {
		if !m.dead {
			live = append(live, api.Node{ID: memberNode(i)})
		}
	}
	return live
}

func (g *scriptedGroup) Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error) {
	m, elapsed := g.members[to[0]-1], time.Since(g.began)
	if m.hangs {
		<-ctx.Done()
	}
	if m.silent || m.hangs || m.dead {
		return nil, errors.New("no answer")
	}
	var held *grouppb.SnapshotRef
	if _, told := g.told.Load(to); elapsed >= m.holdsAt && (told || !m.skipped) {
		held = wantedRef
	}
	fail := func(err error) ([]byte, error) { return grouplog.Marshal(new(wire.AnswerFor(err))), nil }
	var body wire.ProtoMessage
	switch {
	case method == wire.MethodPrefetch:
		g.told.Store(to, true)
		body = &grouppb.PrefetchResponse{Pending: m.pending, Received: uint64(min(elapsed, m.receivesUntil))}
	case m.hasLeft(elapsed) && method == wire.MethodEntries, m.isOld && method == wire.MethodEntries:
		return fail(api.ErrUnknownGroup)
	case m.isOld:
		return fail(wire.ErrRefused)
	case m.isEmpty, m.hasLeft(elapsed):
		body = m.answerDrop(elapsed)
	case elapsed < m.seedsUntil:
		body = &grouppb.TakeSnapshotResponse{Refusal: "it is joining"}
	case method == wire.MethodEntries:
		body = &grouppb.EntriesResponse{Snapshot: held}
	case method == wire.MethodDismiss:
		if elapsed < g.busyUntil {
			return fail(api.ErrBusy)
		}
		g.isDismissed.Store(true)
		body = &grouppb.ReadyResponse{}
	default:
		var asked grouppb.TakeSnapshotRequest
		if body = g.describe(held); wire.Decode(request, &asked) != nil || asked.DropThrough == 0 || m.ignoresDrop {
			break
		}
		if to == memberNode(0) {
			g.firstDrop.CompareAndSwap(nil, &elapsed)
		}
		if elapsed < m.dropsAt || held == nil {
			return fail(api.ErrBusy)
		}
		body = m.answerDrop(elapsed)
	}
	return grouplog.Marshal(&grouppb.Answer{Body: grouplog.Marshal(body)}), nil
}

func (m member) hasLeft(elapsed time.Duration) bool { return m.leavesAt > 0 && elapsed >= m.leavesAt }

func (m member) answerDrop(elapsed time.Duration) *grouppb.TakeSnapshotResponse {
	if elapsed < m.erasesUntil {
		return &grouppb.TakeSnapshotResponse{Erasing: 1 + uint64(min(elapsed, m.stepsUntil)), Refusal: "it is erasing"}
	}
	return &grouppb.TakeSnapshotResponse{Dropped: true}
}

func (g *scriptedGroup) describe(held *grouppb.SnapshotRef) *grouppb.TakeSnapshotResponse {
	view := &grouppb.TakeSnapshotResponse{Birth: 1, Index: 10, Commits: wantedRef.Commits, Announced: wantedRef, Held: held}
	for i, m := range g.members {
		isRemoved := m.saidFarewell && g.isDismissed.Load() || m.hasLeft(time.Since(g.began))
		if node := memberNode(i); time.Since(g.began) >= m.joinsAt && !isRemoved {
			view.Members = append(view.Members, node[:])
		}
	}
	return view
}

// take makes a call on the first member's node.
func (g *scriptedGroup) take(ctx context.Context) error {
	g.began = time.Now()
	env := hostenv.New(hostenv.Config{Node: memberNode(0), Network: g, Directory: g, Clock: g})
	defer env.Wait()
	defer env.Stop()
	_, err := Take(ctx, env, Call{Structure: id.Structure{99}, DropOlder: g.drop, Progress: func(string) {}, IsOpening: func() bool { return false }})
	return err
}

func TestSpread(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		members []member
		takes   time.Duration
		lacking string // an x for each member that the error names
	}{
		"all hold it":                         {[]member{{}, {}}, 0, "--"},
		"a site has skipped it":               {[]member{{}, {skipped: true}}, 0, "--"},
		"only another member holds it":        {[]member{{skipped: true}, {}}, 0, "--"},
		"a slow transfer":                     {[]member{{}, {holdsAt: 40 * s, receivesUntil: never}}, 40 * s, "--"},
		"a member waits for its neighbor":     {[]member{{}, {holdsAt: 20 * s, receivesUntil: never}, {holdsAt: 25 * s}}, 25 * s, "---"},
		"members fetch in turn":               {[]member{{}, {holdsAt: 8 * s}, {holdsAt: 16 * s}}, 16 * s, "---"},
		"a transfer stalls":                   {[]member{{}, {holdsAt: never, receivesUntil: 5 * s}}, 5*s + patience, "-x"},
		"a fetch stays pending":               {[]member{{}, {holdsAt: never, pending: true}}, fetchPatience, "-x"},
		"a dead node":                         {[]member{{}, {dead: true}}, 0, "-x"},
		"a silent node":                       {[]member{{}, {silent: true}}, patience, "-x"},
		"the others get it beside a dead one": {[]member{{}, {dead: true}, {holdsAt: 5 * s}}, 5 * s, "-x-"},
		"a member joins meanwhile":            {[]member{{}, {holdsAt: 2 * s}, {joinsAt: s, holdsAt: 6 * s}}, 6 * s, "---"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &scriptedGroup{members: test.members}
				err := g.take(t.Context())
				if took := time.Since(g.began); took < test.takes || took > test.takes+s {
					t.Errorf("the call took %v, want %v", took, test.takes)
				}
				var want error
				if strings.Contains(test.lacking, "x") {
					want = fault.ErrReplicaAway
				}
				if !errors.Is(err, want) {
					t.Fatalf("got %v, want %v", err, want)
				}
				for i, mark := range test.lacking {
					if isNamed := err != nil && strings.Contains(err.Error(), memberNode(i).String()); isNamed != (mark == 'x') {
						t.Errorf("member %d is named: %t: %v", i, isNamed, err)
					}
				}
			})
		})
	}
}

func TestDropOlderNeedsEachMembersWord(t *testing.T) {
	const s = time.Second
	for name, test := range map[string]struct {
		members []member
		takes   time.Duration
		named   int // the index of the member in the error, or -1
	}{
		"all drop at once":          {[]member{{}, {}}, 0, -1},
		"one fetches first":         {[]member{{}, {holdsAt: 5 * s, dropsAt: 8 * s}}, 8 * s, -1},
		"a backup reads the log":    {[]member{{dropsAt: 20 * s}, {}}, 20 * s, -1},
		"the informant keeps it":    {[]member{{dropsAt: never}, {}}, fetchPatience, 0},
		"a member does not confirm": {[]member{{}, {ignoresDrop: true}}, fetchPatience, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := &scriptedGroup{members: test.members, drop: true}
			err := g.take(t.Context())
			if took := time.Since(g.began); took < test.takes || took > test.takes+s || errors.Is(err, fault.ErrReplicaAway) != (test.named >= 0) {
				t.Errorf("%s: got %v after %v", name, err, took)
			}
			for i := range test.members {
				if isNamed := strings.Contains(fmt.Sprint(err), memberNode(i).String()); isNamed != (i == test.named) {
					t.Errorf("%s: member %d is named: %t: %v", name, i, isNamed, err)
				}
			}
		})
	}
}

// A replica that is told to fetch a lost snapshot proposes an ordinary request, which would outlast the call.
func TestNobodyFetchesASnapshotThatNoMemberHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &scriptedGroup{members: []member{{holdsAt: never}, {dead: true}}}
		err := g.take(t.Context())
		if _, told := g.told.Load(memberNode(0)); told || !errors.Is(err, fault.ErrNoSnapshot) {
			t.Errorf("told to fetch: %t; got %v, want ErrNoSnapshot", told, err)
		}
	})
}

func TestEndlessTransferEndsWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		g := &scriptedGroup{members: []member{{}, {holdsAt: never, receivesUntil: never}}}
		if err := g.take(ctx); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), memberNode(1).String()) {
			t.Errorf("got %v, want the context's error and the node that lacks the snapshot", err)
		}
	})
}

func TestContextErrorNamesOnlyMembersWithoutTheSnapshot(t *testing.T) {
	for name, test := range map[string]struct {
		members []member
		lacking string // an x for each member that the error names
	}{
		"the others hold it":           {[]member{{}, {}, {hangs: true}}, "--x"},
		"one fetches it meanwhile":     {[]member{{}, {holdsAt: 300 * time.Millisecond}, {hangs: true}}, "--x"},
		"only another member holds it": {[]member{{holdsAt: never}, {}, {hangs: true}}, "x-x"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			err := (&scriptedGroup{members: test.members}).take(ctx)
			if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), fmt.Sprint(strings.Count(test.lacking, "x"), " of 3")) {
				t.Fatalf("%s: got %v, want the context's error and the number of members without the snapshot", name, err)
			}
			for i, mark := range test.lacking {
				if isNamed := strings.Contains(err.Error(), memberNode(i).String()); isNamed != (mark == 'x') {
					t.Errorf("%s: member %d is named: %t: %v", name, i, isNamed, err)
				}
			}
		})
	}
}
