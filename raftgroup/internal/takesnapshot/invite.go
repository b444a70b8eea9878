package takesnapshot

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// maxListed bounds the reasons in an error's text.
const maxListed = 10

// refusal says why a session has produced no snapshot.
type refusal struct {
	session uint64
	node    id.Node
	kind    refusalKind
	reason  string
}

type refusalKind uint8

const (
	declined    refusalKind = iota // the subscriber runs
	ended                          // only its session is left
	unavailable                    // its node or its replica has not served the invitation
)

// inviteNext invites the oldest subscriber that has not refused. It returns an error if there is none.
func (t *taking) inviteNext(ctx context.Context, view *grouppb.TakeSnapshotResponse, wasOpening bool) error {
	for _, s := range view.Subscribers {
		if slices.ContainsFunc(t.refusals, func(r refusal) bool { return r.session == s.Session }) {
			continue
		}
		node, err := id.NodeFromBytes(s.Node)
		if err != nil {
			return fmt.Errorf("%w: %w", wire.ErrBadMessage, err)
		}
		return t.invite(ctx, s.Session, node)
	}
	if wasOpening && t.env.Clock.Now().Sub(t.began) < patience {
		t.enter("waiting for a subscription on this node to open")
		return t.env.Sleep(ctx, maxPause)
	}
	return t.explainRefusals()
}

// invite returns when the subscriber's replica holds a snapshot that covers the goal, or a refusal is recorded.
func (t *taking) invite(ctx context.Context, session uint64, node id.Node) error {
	t.enter(fmt.Sprintf("waiting for the subscriber on node %s to produce the snapshot", node))
	incarnation := t.goal.Group.Incarnation
	req := &grouppb.TakeSnapshotRequest{
		Structure: t.Structure[:], Birth: incarnation.Birth, Recovery: incarnation.Recovery, Session: session, After: t.after,
	}
	refuse := func(kind refusalKind, reason string) error {
		t.refusals = append(t.refusals, refusal{session, node, kind, reason})
		return nil
	}
	servedAt := t.env.Clock.Now()
	for range t.env.Backoff(ctx, firstPause, maxPause) {
		req.Commits, req.Disputed = t.goal.Commits, t.disputed
		var resp grouppb.TakeSnapshotResponse
		err := t.env.Ask(ctx, node, wire.MethodTakeSnapshot, req, &resp)
		t.noteAnswer(node, err)
		t.noteDispute(&resp)
		switch now := t.env.Clock.Now(); {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil && (t.isAway(node) || now.Sub(servedAt) >= patience):
			return refuse(unavailable, err.Error())
		case err != nil:
		case t.covers(resp.Held):
			t.noteHolder(node)
			return nil
		case resp.Ended:
			return refuse(ended, resp.Refusal)
		case resp.Refusal != "":
			return refuse(declined, resp.Refusal)
		default:
			servedAt = now
		}
	}
	return context.Cause(ctx)
}

// explainRefusals returns the error of a call that no subscriber has served.
func (t *taking) explainRefusals() error {
	var reasons []string
	hasDeclined := false
	for _, r := range t.refusals {
		reasons = append(reasons, fmt.Sprintf("the subscriber on node %s: %s", r.node, r.reason))
		hasDeclined = hasDeclined || r.kind == declined
	}
	switch {
	case hasDeclined:
		return fmt.Errorf("%w: %s", fault.ErrNoSnapshot, list(reasons))
	case len(reasons) > 0:
		return fmt.Errorf("%w: %w: %s", fault.ErrNoSnapshot, fault.ErrNoSubscriber, list(reasons))
	}
	return fmt.Errorf("%w: %w", fault.ErrNoSnapshot, fault.ErrNoSubscriber)
}

func list(reasons []string) string {
	if more := len(reasons) - maxListed; more > 0 {
		return fmt.Sprintf("%s; and %d more", strings.Join(reasons[:maxListed], "; "), more)
	}
	return strings.Join(reasons, "; ")
}
