package operator

import (
	"context"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/raftgroup"
)

const (
	// firstReview is how long a node runs before it reviews anything. One that returns first replaces its replicas.
	firstReview = 30 * time.Second
	// keepSubsumed is how long a subsumed replica stays, so that an operator can still inspect what a promotion did.
	keepSubsumed = 15 * time.Minute
	// A request that no leader has answered is repeated after a pause that doubles between these two.
	firstReviewPause, lastReviewPause = time.Second, 5 * time.Minute
	reviewTimeout                     = 10 * time.Second
	parallelReviews                   = 16
)

// verdict is what a node has found out about a superseded replica.
type verdict int

const (
	undecided verdict = iota // no leader has answered yet
	subsumed                 // the surviving history has all its changes
	diverged                 // it may hold changes that were lost
)

// review follows the superseded replicas of one incarnation. A node rarely has more than one.
type review struct {
	group   id.Group
	locals  []uint64
	verdict verdict
	due     time.Time // of the next request: for the verdict, or once that is subsumed, for the removal
	pause   time.Duration
}

func (r *review) postpone(now time.Time) {
	r.pause = min(max(2*r.pause, firstReviewPause), lastReviewPause)
	r.due = now.Add(r.pause)
}

// Reviewer finds the superseded replicas that hold nothing beyond the surviving history, and later removes them.
// It stores nothing, so a restart begins the reviews again. The zero value reports every replica until Tend runs.
type Reviewer struct {
	began   time.Time
	reviews map[id.Group]*review

	mu       sync.Mutex
	subsumed map[id.Group]bool
}

// Unsettled removes the subsumed replicas from a list of superseded ones, and returns the rest.
func (v *Reviewer) Unsettled(superseded []id.Group) []id.Group {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.DeleteFunc(superseded, func(g id.Group) bool { return v.subsumed[g] })
}

// Tend makes the requests and removals that are due. Calls must not overlap.
func (v *Reviewer) Tend(ctx context.Context, p Purger, log *slog.Logger) {
	if v.began.IsZero() {
		v.began = time.Now()
	}
	if time.Since(v.began) < firstReview {
		return
	}
	all := v.list(p)
	if len(all) == 0 {
		v.publish(nil)
		return
	}
	open := dueReviews(all, undecided)
	for i, found := range p.ask(ctx, open, false) {
		r := open[i]
		r.verdict = found
		if found == undecided {
			r.postpone(time.Now())
		} else {
			r.due = time.Now().Add(keepSubsumed)
		}
	}
	v.publish(all)

	// A backup of a replica with lost changes may need the others: the catalog for its name, and the rest of its store.
	if !slices.ContainsFunc(all, func(r *review) bool { return r.verdict != subsumed }) {
		p.removeSubsumed(ctx, dueReviews(all, subsumed), log)
	}
}

// list returns a review for each superseded incarnation on the node. It reads the log's directory only for a new one.
func (v *Reviewer) list(p Purger) (all []*review) {
	kept := p.Host.Kept()
	if len(kept)+len(v.reviews) == 0 {
		return nil
	}
	var locals map[id.Group][]uint64
	current := make(map[id.Group]*review, len(kept))
	for _, group := range kept {
		r := v.reviews[group]
		if r == nil {
			if locals == nil {
				locals = p.supersededLocals()
			}
			r = &review{group: group, locals: locals[group]}
		}
		if len(r.locals) > 0 {
			current[group] = r
			all = append(all, r)
		}
	}
	v.reviews = current
	return all
}

func (v *Reviewer) publish(all []*review) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.subsumed = make(map[id.Group]bool)
	for _, r := range all {
		v.subsumed[r.group] = r.verdict == subsumed
	}
}

func dueReviews(all []*review, with verdict) (due []*review) {
	now := time.Now()
	for _, r := range all {
		if r.verdict == with && !now.Before(r.due) {
			due = append(due, r)
		}
	}
	return due
}

func (p Purger) supersededLocals() map[id.Group][]uint64 {
	locals := make(map[id.Group][]uint64)
	for _, st := range p.Log.Groups() {
		if rec, err := raftgroup.DecodeReplica(st.Meta); err == nil && rec.Phase == raftgroup.PhaseSuperseded {
			locals[rec.Group] = append(locals[rec.Group], st.Group)
		}
	}
	return locals
}

// ask gets a verdict for each review from the leader of the surviving history.
func (p Purger) ask(ctx context.Context, reviews []*review, toRemove bool) iter.Seq2[int, verdict] {
	return rpc.Ask(ctx, rpc.Bounds{Parallel: parallelReviews, Timeout: reviewTimeout}, reviews, func(ctx context.Context, r *review) verdict {
		for _, local := range r.locals {
			isSubsumed, err := p.Host.IsSubsumed(ctx, local, toRemove)
			if err != nil {
				return undecided
			}
			if !isSubsumed {
				return diverged
			}
		}
		return subsumed
	})
}

// removeSubsumed asks again, because another promotion may have abandoned the history that gave the first verdict.
func (p Purger) removeSubsumed(ctx context.Context, due []*review, log *slog.Logger) {
	req := PurgeRequest{NodeID: p.Dir.Identity().NodeID, Reason: "the surviving history has all its changes"}
	anyDiverged := false
	for i, found := range p.ask(ctx, due, true) {
		r := due[i]
		r.due = time.Now().Add(keepSubsumed) // in case it stays
		switch found {
		case subsumed:
			req.Locals = append(req.Locals, r.locals...)
		case diverged:
			r.verdict = diverged
			anyDiverged = true
		}
	}
	if anyDiverged || len(req.Locals) == 0 {
		return
	}
	if _, err := p.Purge(ctx, req); err != nil {
		log.Warn("superseded replicas without lost changes were not removed", "error", err)
		return
	}
	log.Info("removed superseded replicas without lost changes", "replicas", len(req.Locals))
}
