package sharded

import (
	"context"
	"errors"
	"time"

	"github.com/copycat-replication/copycat"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/shard"
	"github.com/copycat-replication/copycat/structures/internal/shardmap"
)

const (
	// stallAfter is how long a move may make no progress before the source's other owners join in.
	stallAfter = 2 * time.Second
	// movePatience bounds one step, so that a source without a quorum does not keep its slot.
	movePatience = 30 * time.Second
	// standbyPatience outlasts the lag at which a standby counts as stalled, so it only ends the wait for a leader.
	standbyPatience = 3 * movePatience
	// A segment that is frozen for longer than lateAfter has its expiring keys held for holdTime. In that time the source
	// releases it, and the waiting puts follow their keys.
	lateAfter, holdTime = time.Second, 3 * time.Second
)

var moveLimits = shard.Limits{Keys: 2048, Bytes: 1 << 20, ChunkBytes: 256 << 10}

// mover passes one source shard's keys to a new shard.
type mover struct {
	index  uint32
	source *replica
	router *router
	member *member
	slots  chan struct{}
	limits shard.Limits
}

// run works whenever keys are owed, until ctx ends or the replica stops.
func (m *mover) run(ctx context.Context) error {
	var seen pb.Progress
	for since := time.Now(); ctx.Err() == nil; {
		out, err := m.source.outgoing()
		if err != nil {
			return err
		}
		if out.Layout != seen.Layout {
			m.member.wake.Notify()
		}
		current := m.member.state.Current()
		allowed := !m.member.unaudited(current) && checkConsistent(current) == nil && int(m.index) < len(current.Shards)
		owes := allowed && (out.Frozen() || int(out.Layout) < len(current.Shards))
		if !owes || out.Progress != seen {
			seen, since = out.Progress, time.Now()
		}
		if owes && (m.first(current) || time.Since(since) >= stallAfter) && m.moveSegment(ctx, seen) == nil {
			continue
		}
		var poll <-chan time.Time
		if owes || !allowed { // other servers may change the shard. Otherwise a change of the map comes first
			poll = time.After(tick)
		}
		select {
		case <-m.source.wake:
		case <-m.source.handle.Done():
		case <-poll:
		case <-ctx.Done():
		}
	}
	return nil
}

// first reports whether this is the first live server of the shard. That only saves duplicate work.
func (m *mover) first(current *pb.Map) bool {
	for _, node := range current.Shards[m.index].Serving {
		if shardmap.Up(shardmap.Find(current, node)) {
			return node == m.member.self.Node
		}
	}
	return true
}

// moveSegment returns nil once the source is past from.
func (m *mover) moveSegment(ctx context.Context, from pb.Progress) error {
	select {
	case m.slots <- struct{}{}:
		defer func() { <-m.slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	// Only keys that could expire during a step need version 3.
	head := &pb.Request{Type: pb.Request_HEAD, Shard: from.Layout}
	_ = m.source.handle.View(func() { head.Upgrade = m.source.state.Expiring(2 * movePatience) }) // outgoing reports a stop
	// Keys stay available at the source for as long as the destination cannot take them.
	destination, err := m.send(ctx, head)
	if err != nil {
		return err
	}
	if out, _ := m.source.outgoing(); !out.Frozen() { // keys also stay available while the standby catches up
		if err := m.keepPace(ctx, from.Layout); err != nil {
			return err
		}
	}
	received := destination.Head.GetReceived()
	arrived := int(m.index) < len(received) && received[m.index] > from.Point // another owner has sent it
	limits := m.limits
	if delay := m.source.handle.ReadDelay(); destination.Upgraded {
		limits.Late, limits.Hold = lateAfter+delay, holdTime+2*delay
	}
	for {
		out, err := m.source.outgoing()
		if err != nil || out.Progress != from {
			return err
		}
		if m.source.lacksQuorum() {
			return copycat.ErrNoQuorum
		}
		for _, step := range out.Steps(limits) {
			repeatsChunk := arrived && step.Command.Chunk != nil
			repeatsTiming := destination.Head.GetTimed() && step.Command.StartTiming
			if repeatsChunk || repeatsTiming {
				continue
			}
			if step.Command.Release != nil {
				if err := m.keepPace(ctx, from.Layout); err != nil {
					return err
				}
			}
			if _, err := m.send(ctx, &pb.Request{Type: pb.Request_COMMAND, Shard: step.Shard, Command: step.Command}); err != nil {
				return err
			}
		}
	}
}

// keepPace waits until the standby site has the destination's log. Otherwise the source's small release would
// get there before the destination's large chunks, and a promotion would find the keys in neither shard.
func (m *mover) keepPace(ctx context.Context, destination uint32) error {
	ctx, cancel := context.WithTimeout(ctx, standbyPatience)
	defer cancel()
	return m.source.handle.KeepPace(ctx, shardset.ShardName(m.member.prefix(), destination))
}

func (m *mover) send(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, movePatience)
	defer cancel()
	resp, err := m.router.ask(ctx, req)
	if errors.Is(err, structures.ErrTooLarge) { // for a node's MaxProposalBytes
		m.limits.ChunkBytes = max(uint32(len(req.Command.GetChunk().GetData()))/2, 1)
	}
	return resp, err
}
