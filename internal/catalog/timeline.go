package catalog

import (
	"context"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/id"
)

// A promotion draws one number, its timeline. That becomes the recovery number of the catalog and of every group
// that it rebuilds. From then on this catalog alone says which incarnation of a structure is real, and what the
// other site has created or rebuilt without it belongs to an abandoned history.

// FirstTimeline is the lowest number that a promotion draws. It is far above the numbers of recoveries.
const FirstTimeline = 1 << 31

var errOtherTimeline = errors.New("this node has followed a promotion since the request began")

func (e *env) timeline() (number uint32, settled bool) { return e.cfg.Directory.Timeline() }

// firstIndex is the lowest index of a catalog in a timeline. Two sites that are promoted without knowing of each
// other draw different numbers, so they never give out the same birth.
func firstIndex(timeline uint32) uint64 { return uint64(timeline-FirstTimeline) * recoveryGap }

// PromotionCommand is RecoveryCommand for the promotion that begins a timeline.
func PromotionCommand(index uint64, timeline uint32) ([]byte, error) {
	to := max(firstIndex(timeline), index+recoveryGap)
	return encodeCommand(advanceCommand{by: to - index}, Nonce{})
}

// Predates reports whether an incarnation began before a timeline did.
func Predates(life id.Incarnation, timeline uint32) bool {
	return timeline >= FirstTimeline && life.Recovery < timeline && life.Birth <= firstIndex(timeline)
}

// Abandons reports whether a replica is no part of a timeline, whose catalog has this record. The replica's node was
// last in the timeline from. An incarnation that the catalog has yet to be told of stays: one that this timeline's
// promotion has rebuilt, and one that an operator has recovered.
func (r Record) Abandons(held id.Incarnation, from, timeline uint32) bool {
	named := r.Incarnation
	if held == named || held.Recovery == timeline {
		return false
	}
	promotedElsewhere := held.Recovery >= FirstTimeline && held.Recovery <= from
	recovered := isLater(held, named) && !promotedElsewhere && named.Recovery != timeline
	return !recovered
}

// outlasts reports whether a promotion has chosen this incarnation over the one that a record names. Only a node of
// an earlier release, which judges nothing, can have put such a record into the catalog.
func outlasts(held id.Incarnation, rec Record) bool {
	return held.Birth != rec.Incarnation.Birth && held.Recovery >= FirstTimeline && Predates(rec.Incarnation, held.Recovery)
}

// provesEnd is provesDeleted for a replica.
func (r Record) provesEnd(g id.Group, index uint64) bool {
	return r.provesDeleted(g.Incarnation.Birth, index) && !outlasts(g.Incarnation, r)
}

// shelveAbandoned sets a replica aside that came here from an abandoned history after this node had entered its
// timeline, or that it could not set aside then. It reports whether the caller must leave the replica alone.
func (sw *sweeper) shelveAbandoned(ctx context.Context, g id.Group) (handled bool, _ error) {
	timeline, settled := sw.timeline()
	if !Predates(id.Incarnation{Birth: g.Incarnation.Birth}, timeline) {
		return false, nil
	}
	if !settled {
		return true, nil // the promotion may be about to rebuild it
	}
	isAbandoned := func(rec Record, index uint64) bool {
		if !Predates(g.Incarnation, timeline) {
			// This timeline has rebuilt it. If the name was created twice since, the record no longer proves its deletion.
			return rec.Incarnation.Birth > firstIndex(timeline) && !rec.provesEnd(g, index)
		}
		waitsForRebuilt := isLater(rec.Incarnation, g.Incarnation) // see yieldToRecord
		return rec.Abandons(g.Incarnation, timeline, timeline) && !waitsForRebuilt && !rec.provesEnd(g, index)
	}
	rec, index, err := sw.client.lookup(ctx, g.Structure)
	if err != nil || !isAbandoned(rec, index) {
		return err != nil, err
	}
	now, err := sw.client.command(ctx, barrierCommand{g.Structure}) // the holder may have been behind
	if err != nil || !isAbandoned(now.Record, now.Index) {
		return err != nil, err
	}
	return true, sw.cfg.Engine.Supersede(ctx, g, id.Incarnation{})
}

// timelineKey is the context key of the timeline in which a request began.
type timelineKey struct{}

// pin ties the requests under a context to this node's present timeline, unless they are tied to one already.
func (e *env) pin(ctx context.Context) context.Context {
	if _, pinned := ctx.Value(timelineKey{}).(uint32); pinned {
		return ctx
	}
	timeline, _ := e.timeline()
	return context.WithValue(ctx, timelineKey{}, timeline)
}

// checkPin keeps a command that was decided in an abandoned history from being retried in the next timeline. The
// catalog's machine cannot refuse it, because the last release applies the same log.
func (e *env) checkPin(ctx context.Context, c command) error {
	switch c.(type) {
	case updateCommand, deleteCommand:
		if now, _ := e.timeline(); ctx.Value(timelineKey{}) != now {
			return fmt.Errorf("%w: %w", ErrCatalogUnavailable, errOtherTimeline)
		}
	}
	return nil
}
