package takesnapshot

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// fetchPatience replaces patience while a member says that it is about to fetch the snapshot. It outlasts the
// pauses that a replica makes after a busy holder, or while its log catches up.
const fetchPatience = 30 * time.Second

var (
	errUnanswered = errors.New("does not answer")
	errNotFetched = errors.New("has not fetched the snapshot")
)

// noteHolder records that a member holds the snapshot, unless the call needs more of it.
func (t *taking) noteHolder(node id.Node) {
	if !t.dropping {
		t.checked[node] = nil
	}
}

// findHeld returns a snapshot that covers the goal and that a member holds, or nil. It notes the holders.
//
// An announcement is not enough. Its only holder may be gone, and a replica that is made to fetch a lost snapshot
// proposes an ordinary request, which would outlast this call.
func (t *taking) findHeld(ctx context.Context, view *grouppb.TakeSnapshotResponse) (held *grouppb.SnapshotRef) {
	switch {
	case t.covers(view.Held):
		t.noteHolder(t.informant)
		return view.Held
	case !t.covers(view.Announced):
		return nil
	}
	for _, p := range t.probeAll(ctx, view, slices.DeleteFunc(members(view), t.isAway), nil) {
		if t.covers(p.held) {
			t.noteHolder(p.node)
			held = cmp.Or(held, p.held)
		}
	}
	return held
}

// spread waits for the nodes that the call has not checked yet. If there are none, the call is done.
func (t *taking) spread(ctx context.Context, view *grouppb.TakeSnapshotResponse, held *grouppb.SnapshotRef) (done bool, _ error) {
	all, task := members(view), "replicas to fetch the snapshot"
	if t.DropOlder {
		all, task = t.prepareDrop(view)
	}
	waiting := slices.DeleteFunc(slices.Clone(all), t.isChecked)
	if len(waiting) == 0 {
		return true, t.explainLacking(view, all)
	}
	received, erased, progressAt := map[id.Node]uint64{}, map[id.Node]uint64{}, t.env.Clock.Now()
	report := func() { t.enter(fmt.Sprintf("waiting for %d of %d %s", len(waiting), len(all), task)) }
	report()
	for range t.env.Backoff(ctx, firstPause, maxPause) {
		probes := t.probeAll(ctx, view, waiting, held)
		ended := context.Cause(ctx) // a probe that it has cut short says nothing against its member
		// One clock serves all members, because a member receives nothing while its neighbor fetches for their site.
		now, limit := t.env.Clock.Now(), patience
		for _, p := range probes {
			if t.isDone(p) || p.err == nil && p.fetch.Received != received[p.node] {
				received[p.node], progressAt = p.fetch.Received, now
			}
			if p.erasing != 0 && p.erasing != erased[p.node] {
				erased[p.node], progressAt = p.erasing, now
			}
			if p.fetch.Pending || p.keeps != nil {
				limit = fetchPatience
			}
		}
		hasStalled := now.Sub(progressAt) >= limit
		for _, p := range probes {
			if t.isDone(p) {
				t.checked[p.node] = nil
			} else if ended == nil && (t.isAway(p.node) || hasStalled) {
				t.checked[p.node] = p.cause()
			}
		}
		if waiting = slices.DeleteFunc(waiting, t.isChecked); len(waiting) == 0 {
			return false, nil
		}
		report()
	}
	return false, fmt.Errorf("nodes %v: %w", waiting, context.Cause(ctx))
}

func (t *taking) isChecked(node id.Node) bool {
	_, checked := t.checked[node]
	return checked
}

// explainLacking names every node that is not done, or returns nil. A node that is no member need not answer.
func (t *taking) explainLacking(view *grouppb.TakeSnapshotResponse, nodes []id.Node) error {
	var reasons []string
	for _, node := range nodes {
		cause := t.checked[node]
		if isExcused := errors.Is(cause, errUnanswered) && !isMember(view, node); cause != nil && !isExcused {
			reasons = append(reasons, fmt.Sprintf("node %s %v", node, cause))
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", fault.ErrReplicaAway, strings.Join(reasons, "; "))
}

// probe is one node's answer.
type probe struct {
	node  id.Node
	held  *grouppb.SnapshotRef
	fetch grouppb.PrefetchResponse
	err   error
	keeps error // why it has not dropped its older copies
	clean bool  // it is no member, and has no older copies

	erasing uint64 // the progress of its WAL's erasure; 0: none is in flight
}

func (t *taking) isDone(p probe) bool { return p.clean || t.covers(p.held) && p.keeps == nil }

func (p probe) cause() error {
	switch {
	case isUnanswered(p.err):
		return errUnanswered
	case p.keeps != nil:
		return p.keeps
	case p.err != nil:
		return fmt.Errorf("%w: %w", errNotFetched, p.err)
	}
	return errNotFetched
}

// probeAll asks nodes concurrently which snapshot they hold. Unless fetch is nil, it has those fetch it that lack one.
// A node that does not answer holds up the round, so the fetching nodes are asked again meanwhile.
func (t *taking) probeAll(ctx context.Context, view *grouppb.TakeSnapshotResponse, nodes []id.Node, fetch *grouppb.SnapshotRef) []probe {
	round, endRound := context.WithCancel(ctx)
	defer endRound()
	var asked atomic.Int64
	noteAsked := func() {
		if asked.Add(1) == int64(len(nodes)) {
			endRound()
		}
	}
	probes, finished := make([]probe, len(nodes)), make([]chan struct{}, len(nodes))
	for i, node := range nodes {
		finished[i] = make(chan struct{})
		probeNode := t.probe
		if !isMember(view, node) {
			probeNode = t.probeOutsider
		}
		ask := func() {
			defer close(finished[i])
			probes[i] = probeNode(ctx, node, fetch)
			noteAsked()
			for fetch != nil && !t.isDone(probes[i]) && t.env.Sleep(round, maxPause) == nil {
				if again := probeNode(round, node, fetch); again.err == nil {
					probes[i] = again
				}
			}
		}
		if !t.env.Spawn(ask) {
			probes[i] = probe{node: node, err: api.ErrClosed}
			noteAsked()
			close(finished[i])
		}
	}
	for _, done := range finished {
		_ = t.env.Tasks.Await(context.WithoutCancel(ctx), done) // each RPC ends with ctx
	}
	for _, p := range probes {
		t.noteAnswer(p.node, p.err)
	}
	return probes
}

func (t *taking) probe(ctx context.Context, node id.Node, fetch *grouppb.SnapshotRef) probe {
	s, incarnation := t.Structure[:], t.goal.Group.Incarnation
	var resp grouppb.EntriesResponse
	err := t.env.Ask(ctx, node, wire.MethodEntries, &grouppb.EntriesRequest{Structure: s, Birth: incarnation.Birth, Recovery: incarnation.Recovery}, &resp)
	p := probe{node: node, held: resp.Snapshot, err: err}
	switch {
	case err != nil || fetch == nil:
	case !t.covers(p.held):
		p.err = t.askToFetch(ctx, node, fetch, &p.fetch)
	case t.dropping:
		p.keeps = t.askToDrop(ctx, node, fetch.Index, &p.erasing)
	}
	return p
}

func (t *taking) askToFetch(ctx context.Context, node id.Node, ref *grouppb.SnapshotRef, resp *grouppb.PrefetchResponse) error {
	incarnation := t.goal.Group.Incarnation
	req := &grouppb.FetchRequest{Structure: t.Structure[:], Birth: incarnation.Birth, Recovery: incarnation.Recovery, Ref: ref}
	return t.env.Ask(ctx, node, wire.MethodPrefetch, req, resp)
}

func isMember(view *grouppb.TakeSnapshotResponse, node id.Node) bool {
	return slices.ContainsFunc(view.Members, func(member []byte) bool { return bytes.Equal(member, node[:]) })
}

// members returns the nodes of a view's members. A malformed ID becomes the zero node, which never answers.
func members(view *grouppb.TakeSnapshotResponse) []id.Node {
	nodes := make([]id.Node, len(view.Members))
	for i, member := range view.Members {
		nodes[i], _ = id.NodeFromBytes(member)
	}
	return nodes
}
