// Package takesnapshot is the caller's side of a snapshot on request. It runs on any node, and takes three steps:
//
//  1. A replica says how many changes are committed, and who the members and subscribers are (takesnapshot.go).
//  2. Unless a member holds a snapshot of those changes, the subscribers are invited in turn (invite.go).
//  3. The caller waits until every member holds it, and has those fetch it that have skipped it (spread.go).
//
// With Call.DropOlder, the caller repeats step 3, and now has each holder drop its older snapshots and log (drop.go).
//
// An ordinary snapshot request stays in the applied state until somebody serves it, perhaps the program's next version
// or a stub. An invitation is an entry without effect, which the subscriber's own replica proposes, and which only
// that subscriber serves while the caller waits. So it needs nothing of the leader, and no feature level.
//
// Session events and timers do not count as changes in step 1, and a disputed snapshot does not count in step 2.
//
// An invitation is a SnapshotRequest without a session. Every copy takes its digest and
// saves its position at that entry. The invited subscriber produces the snapshot only if a caller has polled its replica
// within the last two seconds. A production that has begun is completed. The announcement and the transfers are the
// usual ones, and the snapshot is never optional.
//
// Only the digests of the last four requests or invitations are kept. A snapshot that is finished later is discarded if
// its producer has disagreed with other copies meanwhile. For this call, a disputed snapshot stays disputed until
// another one replaces it.
//
// An incomplete copy refuses, and so does a producer whose result is empty and that has never shown bytes. A subscriber
// is passed over after 10 s in which it has neither taken a change nor worked on a snapshot, or in which its node has
// not answered.
//
// In step 3, the caller gives up on a node that is down, or that has not answered for 10 s. It gives up on the others
// when none has received a byte of any snapshot for 10 s, or for 30 s if one is about to fetch or to drop.
// A step of a WAL's erasure counts like a received byte.
package takesnapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	// patience is how long a node may fail to answer, and a local subscription may lack its session.
	patience = 10 * time.Second
	// The pause between two polls doubles. The longest is well below the lease of an invitation.
	firstPause, maxPause = 5 * time.Millisecond, 250 * time.Millisecond
	// maxSearchPause is the longest pause while no replica answers. Each round costs a commit of the catalog.
	maxSearchPause = 2 * time.Second

	searchStage = "looking for a replica that reaches a quorum"
)

// Call has the arguments of raftgroup.Host.TakeSnapshot, which documents them.
type Call struct {
	Structure id.Structure
	Commits   uint64
	DropOlder bool
	Locate    func(context.Context) ([]id.Node, error)
	Progress  func(stage string)
	IsOpening func() bool // a subscription on this node still waits for its session
}

// Goal says what a call has tried to cover. It is zero if no replica has answered.
type Goal struct {
	Group   id.Group
	Commits uint64
}

// taking is the state of one call.
type taking struct {
	Call
	env   *hostenv.Env
	began time.Time
	stage string

	goal     Goal
	after    uint64 // an applied index at which the goal's changes are committed
	disputed uint64 // index of the newest snapshot that digests contradict

	informant    id.Node // has described the group last
	hints        []id.Node
	failingSince map[id.Node]time.Time // of the nodes whose last RPC got no answer
	refusals     []refusal
	checked      map[id.Node]error // nodes in step 3; nil: it is done
	dropping     bool              // step 3 is being repeated, in order to drop the older copies
	down         []id.Node         // members that the leader was asked to dismiss
}

// Take returns when every member holds a snapshot that covers the call's changes.
func Take(ctx context.Context, env *hostenv.Env, call Call) (Goal, error) {
	t := &taking{
		Call: call, env: env, began: env.Clock.Now(), informant: env.Node,
		failingSince: map[id.Node]time.Time{}, checked: map[id.Node]error{},
	}
	t.enter(searchStage)
	err := t.run(ctx)
	if err == nil {
		return t.goal, nil
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("%s: %w", t.stage, err)
	}
	return t.goal, fmt.Errorf("take a snapshot of structure %s: %w", call.Structure, err)
}

// run describes the group anew after each step, because members, subscribers and verdicts on digests change meanwhile.
func (t *taking) run(ctx context.Context) error {
	for done := false; !done; {
		wasOpening := t.IsOpening() // first, because a session that opens during describe may be missing from the view
		view, err := t.describe(ctx)
		if err != nil || t.goal.Commits == 0 {
			t.stage = searchStage // the error must not blame the nodes that the last step has waited for
			return err
		}
		if t.DropOlder && t.dismissStopped(ctx, view) {
			continue
		}
		if held := t.findHeld(ctx, view); held != nil {
			done, err = t.spread(ctx, view, held)
		} else {
			err = t.inviteNext(ctx, view, wasOpening)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *taking) enter(stage string) {
	if stage != t.stage {
		t.stage = stage
		t.Progress(stage)
	}
}

// covers reports whether a snapshot, which may be nil, is one that the call needs.
func (t *taking) covers(ref *grouppb.SnapshotRef) bool {
	return ref.GetCommits() >= t.goal.Commits && ref.GetIndex() > t.disputed
}

// describe returns a view of the group that includes everything committed before this method was called.
func (t *taking) describe(ctx context.Context) (*grouppb.TakeSnapshotResponse, error) {
	for pause := firstPause; ; pause = min(4*pause, maxSearchPause) {
		if view := t.askReplicas(ctx); view != nil {
			return view, t.follow(view)
		}
		// Without a quorum no subscriber could have served its invitation.
		t.refusals = slices.DeleteFunc(t.refusals, func(r refusal) bool { return r.kind == unavailable })
		if err := t.env.Sleep(ctx, pause); err != nil {
			return nil, err
		}
		hints, err := t.Locate(ctx)
		if err != nil {
			return nil, err
		}
		t.hints = hints
	}
}

// askReplicas returns the first view that a node gives, or nil.
func (t *taking) askReplicas(ctx context.Context) *grouppb.TakeSnapshotResponse {
	others := append([]id.Node{t.env.Node}, t.env.Sources(t.Structure, id.Node{}, t.hints)...)
	others = slices.DeleteFunc(others, func(node id.Node) bool { return node == t.informant })
	for _, node := range append([]id.Node{t.informant}, others...) {
		view := new(grouppb.TakeSnapshotResponse)
		err := t.env.Ask(ctx, node, wire.MethodTakeSnapshot, &grouppb.TakeSnapshotRequest{Structure: t.Structure[:]}, view)
		if t.noteAnswer(node, err); err == nil {
			t.informant = node
			return view
		}
	}
	return nil
}

// follow sets the goal by the first view, and checks that later ones are of the same incarnation.
func (t *taking) follow(view *grouppb.TakeSnapshotResponse) error {
	group := id.Group{Structure: t.Structure, Incarnation: id.Incarnation{Birth: view.Birth, Recovery: view.Recovery}}
	switch {
	case t.goal.Group == id.Group{}:
		t.goal, t.after = Goal{Group: group, Commits: view.Commits}, view.Index
		if t.Commits != 0 {
			t.goal.Commits = min(t.Commits, view.Commits)
		}
	case group.Incarnation.Birth != t.goal.Group.Incarnation.Birth:
		return api.ErrDeleted
	case group != t.goal.Group:
		return api.ErrRebuilt
	}
	t.noteDispute(view)
	return nil
}

func (t *taking) noteDispute(view *grouppb.TakeSnapshotResponse) {
	if index := view.Announced.GetIndex(); view.Disputed && index > t.disputed {
		t.disputed, t.dropping = index, false
		clear(t.checked)
	}
}

// noteAnswer takes the result of an RPC.
func (t *taking) noteAnswer(node id.Node, err error) {
	if !isUnanswered(err) {
		delete(t.failingSince, node)
	} else if _, known := t.failingSince[node]; !known {
		t.failingSince[node] = t.env.Clock.Now()
	}
}

// isAway reports whether a node's last RPC got no answer, and waiting longer for it is futile.
func (t *taking) isAway(node id.Node) bool {
	since, isFailing := t.failingSince[node]
	_, live := t.env.LiveNode(node)
	return isFailing && (!live || t.env.Clock.Now().Sub(since) >= patience)
}

func isUnanswered(err error) bool {
	_, unanswered := errors.AsType[hostenv.CallError](err)
	return unanswered
}
