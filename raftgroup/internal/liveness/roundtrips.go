package liveness

import (
	"context"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/sched"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

const (
	// refreshAfter is the age from which a node's round trips are measured again, when somebody needs them.
	refreshAfter = 30 * time.Second
	// forgetAfter is the age from which they are not used. It exceeds the pauses of a structure that is rarely written.
	forgetAfter = 10 * time.Minute
	// tripSamples is how many calls measure one round trip. The first may have to connect, and the shortest counts.
	tripSamples = 3
	// maxMeasuredSites bounds the data centers that a node measures.
	maxMeasuredSites = 32
)

// RoundTrips knows how far other nodes are from each data center, so that a leader can tell how fast writes would be
// if another voter led. Followers do not talk to one another, so a node measures only when it is asked. All groups of a
// node share the answers. It is safe for concurrent use.
type RoundTrips struct {
	env *hostenv.Env

	mu       sync.Mutex
	byNode   map[id.Node]measuredTrips
	own      *sched.Promise[*grouppb.RoundTrips] // this node's last measurement, which may still run
	ownBegan time.Time
}

// measuredTrips is the last answer of a node. A node that does not answer has no trips.
type measuredTrips struct {
	trips   *grouppb.RoundTrips
	askedAt time.Time
}

// NewRoundTrips returns a table without measurements.
func NewRoundTrips(env *hostenv.Env) *RoundTrips {
	return &RoundTrips{env: env, byNode: make(map[id.Node]measuredTrips)}
}

// Between returns the round trip from a node to another data center, if it is known. It does not block, and asks
// that node if the last answer is old.
func (r *RoundTrips) Between(node id.Node, dataCenter string, now time.Time) (_ time.Duration, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isForgotten := func(_ id.Node, m measuredTrips) bool { return now.Sub(m.askedAt) >= forgetAfter }
	if last, asked := r.byNode[node]; !asked || now.Sub(last.askedAt) >= refreshAfter {
		maps.DeleteFunc(r.byNode, isForgotten)
		r.byNode[node] = measuredTrips{trips: r.byNode[node].trips, askedAt: now}
		r.env.Spawn(func() { r.ask(node, now) })
	}
	nanos, known := r.byNode[node].trips.GetNanos()[dataCenter]
	return time.Duration(nanos), known && nanos >= 0 && nanos < int64(time.Minute)
}

func (r *RoundTrips) ask(node id.Node, now time.Time) {
	trips := new(grouppb.RoundTrips)
	if err := r.env.Ask(r.env.Ctx, node, wire.MethodRoundTrips, &grouppb.RoundTrips{}, trips); err != nil {
		r.env.Logger.Debug("node does not tell its round trips", "node", node.String(), "error", err)
		trips = nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byNode[node] = measuredTrips{trips: trips, askedAt: now}
}

// Measure returns this node's round trips to the other data centers. Callers share a recent measurement.
func (r *RoundTrips) Measure(ctx context.Context) (*grouppb.RoundTrips, error) {
	r.mu.Lock()
	if now := r.env.Clock.Now(); r.own == nil || now.Sub(r.ownBegan) >= refreshAfter/2 {
		own := sched.NewPromise[*grouppb.RoundTrips]()
		r.own, r.ownBegan = own, now
		if !r.env.Spawn(func() { own.Resolve(r.measureSites(), nil) }) {
			own.Resolve(nil, api.ErrClosed)
		}
	}
	own := r.own
	r.mu.Unlock()
	return own.Await(ctx, r.env.Tasks)
}

// measureSites calls one node in each other data center, all at the same time. It prefers nodes that may vote.
func (r *RoundTrips) measureSites() *grouppb.RoundTrips {
	env := r.env
	ctx, cancel := env.Tasks.Within(env.Ctx, env.CallTimeout*3/4) // a silent site must not make the answer late
	defer cancel()
	type site struct {
		name string
		trip *sched.Promise[time.Duration]
	}
	self, _ := env.LiveNode(env.Node)
	sites, chosen := []site(nil), map[string]bool{self.DataCenter: true}
	for _, nonVoting := range []bool{false, true} {
		for _, n := range env.LiveNodes() {
			if n.NonVoting != nonVoting || chosen[n.DataCenter] || len(sites) == maxMeasuredSites {
				continue
			}
			trip := sched.NewPromise[time.Duration]()
			if env.Spawn(func() { trip.Resolve(r.measureNode(ctx, n.ID)) }) {
				sites, chosen[n.DataCenter] = append(sites, site{n.DataCenter, trip}), true
			}
		}
	}
	trips := &grouppb.RoundTrips{Nanos: make(map[string]int64, len(sites))}
	for _, s := range sites {
		if trip, err := s.trip.Await(env.Ctx, env.Tasks); err == nil {
			trips.Nanos[s.name] = int64(trip)
		}
	}
	return trips
}

// measureNode times a call that every release refuses at once.
func (r *RoundTrips) measureNode(ctx context.Context, node id.Node) (time.Duration, error) {
	shortest := time.Duration(math.MaxInt64)
	for range tripSamples {
		began := r.env.Clock.Now()
		if _, err := r.env.Network.Call(ctx, node, wire.MethodHosting, nil); err != nil {
			return 0, err
		}
		shortest = min(shortest, r.env.Clock.Now().Sub(began))
	}
	return shortest, nil
}
