package replica

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
	"github.com/copycat-replication/copycat/wal"
)

// Start starts a prepared replica as an incarnation.
type Start struct{ Born id.Incarnation }

// serve writes the started replica's record before it starts Raft.
func (r Start) serve(g *Replica, reply func(struct{}, error)) {
	done := func(err error) { reply(struct{}{}, err) }
	if g.record.Phase != grouppb.Replica_PREPARED {
		done(nil)
		return
	}
	genesis := g.genesis
	genesis.Group.Incarnation = r.Born
	meta := g.record
	meta.Phase = grouppb.Replica_STARTED
	g.writeRecord(genesis.Group, wire.EncodeReplica(meta, genesis), func(err error) {
		if err != nil || g.record.Phase != grouppb.Replica_PREPARED {
			done(err)
			return
		}
		g.record = meta
		st, err := g.host.Log.State(g.localID)
		if err == nil {
			err = g.start(st, genesis)
		}
		if err == nil {
			if g.self == slices.Min(slices.Collect(maps.Keys(genesis.Members))) {
				g.campaignTicks = birthCampaignTicks
				g.campaignFirst()
			}
			g.host.registry.Register(g)
		}
		done(err)
	}, done)
}

// Supersede shelves a replica whose group was rebuilt from another one.
type Supersede struct{ By id.Incarnation }

func (r Supersede) cause() error {
	if r.By == (id.Incarnation{}) {
		return fmt.Errorf("%w: a promotion has abandoned this incarnation", api.ErrRebuilt)
	}
	return fmt.Errorf("%w as %s", api.ErrRebuilt, r.By)
}

// serve writes down that this replica is superseded, and then stops it.
func (r Supersede) serve(g *Replica, reply func(struct{}, error)) {
	g.shelve(nil, func(err error) {
		if err == nil {
			g.log.Error("this replica was superseded: the group was rebuilt from another one; it is set aside, and kept", "by", r.By.String())
			g.sessions.evict(g, r.cause())
			g.host.registry.KeepSuperseded(g.key)
			g.unlist()
			g.host.registry.JoinIfAwaited(g.key.Structure, id.Node{}) // a program may have subscribed again already
		}
		reply(struct{}{}, err)
	})
}

// birthCampaignTicks is how long the first replica of a new group asks to lead: by
// then its brothers have been started, or are not to be waited for.
const birthCampaignTicks = 10

// campaignAtBirth has one replica of a group that was just born ask for the lead at
// once, instead of everybody waiting out an election time-out.
func (g *Replica) campaignAtBirth() {
	if g.campaignTicks == 0 || g.catchingUp || g.isHeld() {
		return
	}
	g.campaignTicks--
	if g.lead != raft.None || g.role == raft.StateCandidate || g.campaignTicks%2 == 0 {
		return // every other tick: an answer takes a round trip
	}
	g.rn.campaign(g.log)
}

// isHeld reports whether the replica could elect itself without a message, and must not. See raftgroup.Config.Held.
func (g *Replica) isHeld() bool {
	return g.lead == raft.None && len(g.state.Conf.GetVoters()) == 1 && g.host.Held != nil && g.host.Held()
}

// shelve records that this replica is kept and never started again: superseded, or quarantined
// if why is not nil. A call of done without an error runs in the step, and has to take the replica off the host.
func (g *Replica) shelve(why *grouppb.Quarantine, done func(error)) {
	// From here on, not from the answer: a snapshot that is adopted meanwhile
	// writes the record too, behind this.
	was := g.record
	g.record.Version, g.record.Phase, g.record.Quarantine = wire.SupersededVersion, grouppb.Replica_SUPERSEDED, why
	g.writeRecord(g.key, wire.EncodeReplica(g.record, g.genesis), func(err error) {
		if err != nil {
			g.record.Version, g.record.Phase, g.record.Quarantine = was.Version, was.Phase, was.Quarantine
		}
		done(err)
	}, done)
}

// writeRecord writes the replica record, and calls written with the result in a later step. If the
// replica has had its last step by then, it calls closed instead, outside any step.
func (g *Replica) writeRecord(key id.Group, data []byte, written, closed func(error)) {
	g.host.Log.Submit([]wal.Update{{Group: g.localID, Meta: data}}, func(err error) {
		if !g.Post(recordWritten{written, err}) {
			closed(fmt.Errorf("group %s: %w", key, api.ErrClosed))
		}
	})
}

// recordWritten is the log store's answer to writeRecord.
type recordWritten struct {
	done func(error)
	err  error
}

func (r recordWritten) handle(g *Replica) {
	if r.err == nil && g.retired { // this is its last step: it is being removed
		r.err = g.health.Err()
	}
	r.done(r.err)
}

// Retire is the last step of a replica that is to be removed. It answers whether that has happened.
type Retire struct {
	Ctx          context.Context // if it has ended by then, nothing happens
	UnlessMember bool            // keep a replica that its own log lists, or may list
	Evict        error           // ends the subscriptions. If nil, they wait for another replica
}

func (r Retire) serve(g *Replica, reply func(bool, error)) {
	if r.Ctx.Err() != nil {
		reply(false, fmt.Errorf("group %s: replica not removed: %w", g.key, context.Cause(r.Ctx)))
		return
	}
	if r.Evict != nil {
		g.sessions.evict(g, r.Evict)
	}
	switch {
	case r.UnlessMember && (g.isMember() || g.catchingUp):
		reply(false, nil)
	case !g.takeOffline(false):
		reply(false, api.ErrClosed)
	default:
		reply(true, nil)
	}
}

// takeOffline takes a replica off the host's lists, in its last step; false: that was
// another one, and this is a call which came too late for it.
func (g *Replica) takeOffline(again bool) bool {
	if g.retired {
		return false
	}
	g.host.registry.MarkOffline(g, again)
	g.unlist()
	return true
}

// unlist takes a replica off the host, which is its last step. Its subscriptions wait for another one.
func (g *Replica) unlist() {
	g.host.registry.Drop(g)
	if !g.retired {
		g.host.Pairs.Replace(g.status.Load(), nil)
	}
	g.disk.forgetAppends(g.host.unwritten)
	stopOwnerWatch(g)
	g.retired = true
	g.health.Fail(fmt.Errorf("group %s: %w", g.key, api.ErrUnknownGroup))
	late := g.mailbox.drain(g.host.unwritten)
	for _, sub := range g.sessions.subs {
		sub.requeue(g.host.registry)
	}
	g.sessions.subs = nil
	for _, e := range late { // subscriptions on their way, and who waits for an answer
		if e.request != nil {
			g.contain(func() { e.request.handle(g) })
		}
	}
	g.refuseWaiting()
	g.host.Watch.Wake(g)
	g.host.graces.Set(g, time.Time{})
	g.host.digestRounds.Set(g, time.Time{})
	g.host.placementRetries.Set(g, time.Time{})
	g.host.longLogs.replicas.Set(g, time.Time{})
	g.host.extendedLogs.replicas.Set(g, time.Time{})
	g.store.laggards.release(g)
	g.host.ticking.Remove(g)
}

// RecordCommit submits the commit index to the log at shutdown. Call it only when no step runs any more.
func (g *Replica) RecordCommit() { g.disk.recordCommit(g) }
