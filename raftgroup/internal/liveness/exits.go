package liveness

import (
	"maps"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

const (
	// exitFor is how long the report of a node that shuts down counts. The node repeats it until it closes its replicas.
	exitFor = 2 * time.Second
	// handOverFor is how long the ping that begins a hand-over counts. By then the node's leaders find it silent.
	handOverFor = 10 * time.Second
)

// Exits holds what the nodes that shut down say. Gossip would take longer than a shutdown to spread it.
// It is safe for concurrent use.
//
// A shutdown has two stages, each with its own message:
//
//  1. The node repeats an [ExitReport] while votes move. It still campaigns and leads. This node's own reports count too.
//  2. If the node has distant voters, it sends one ping and hands its leaderships over. It accepts no leadership any more.
type Exits struct {
	mu         sync.Mutex
	reportedAt time.Time
	waitedAt   time.Time
	stopping   map[id.Node]time.Time
	silent     map[id.Node]time.Time
	waiting    map[id.Node]exitWait
	stopped    map[id.Node]bool // reported as stopping, and not connected since

	handingOver map[id.Node]time.Time // when the ping arrived
	answered    map[id.Node]bool      // a ping, since this node's own hand-over began
}

// exitWait is the last report of a node that waits.
type exitWait struct {
	at      time.Time
	patient bool
}

// ExitReport is what a node that shuts down has found out.
type ExitReport struct {
	From     id.Node   // zero if the report only names other nodes
	Waits    bool      // for votes to move, or for a copy
	Patient  bool      // it still holds back the moves that make a group depend on one data center
	Stopping []id.Node // with the reporting node
	Silent   []id.Node
}

// Note records a report.
func (x *Exits) Note(report ExitReport, now time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.reportedAt = now
	maps.DeleteFunc(x.waiting, func(node id.Node, w exitWait) bool { return node == report.From || now.Sub(w.at) >= exitFor })
	if report.Waits && len(x.waiting) < maxProcesses {
		x.waitedAt = now
		lazymap.Put(&x.waiting, report.From, exitWait{now, report.Patient})
	}
	stamp := func(times *map[id.Node]time.Time, nodes []id.Node) {
		maps.DeleteFunc(*times, func(_ id.Node, at time.Time) bool { return now.Sub(at) >= exitFor })
		for _, node := range nodes {
			if len(*times) < maxProcesses {
				lazymap.Put(times, node, now)
			}
		}
	}
	stamp(&x.stopping, report.Stopping)
	stamp(&x.silent, report.Silent)
	for _, node := range report.Stopping {
		if !x.stopped[node] && len(x.stopped) >= maxProcesses {
			clear(x.stopped)
		}
		lazymap.Put(&x.stopped, node, true)
	}
}

// HasStopped reports whether a node has begun an orderly shutdown, and has not connected since.
func (x *Exits) HasStopped(node id.Node) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.stopped[node]
}

// NoteHandOver records a node's ping that it begins its hand-over.
func (x *Exits) NoteHandOver(node id.Node, now time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.handingOver, func(_ id.Node, at time.Time) bool { return now.Sub(at) >= handOverFor })
	lazymap.Put(&x.handingOver, node, now)
}

// IsHandingOver reports whether another node has recently begun its hand-over, and has not connected since.
func (x *Exits) IsHandingOver(node id.Node, now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	at, hasBegun := x.handingOver[node]
	return hasBegun && now.Sub(at) < handOverFor
}

// NoteAnswer records that a node has answered a ping during this node's hand-over.
func (x *Exits) NoteAnswer(node id.Node) {
	x.mu.Lock()
	defer x.mu.Unlock()
	lazymap.Put(&x.answered, node, true)
}

// HasAnswered reports whether a node has answered a ping during this node's hand-over.
func (x *Exits) HasAnswered(node id.Node) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.answered[node]
}

// Connected records a new connection with a node, which may have restarted.
func (x *Exits) Connected(node id.Node) {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.stopped, node)
	delete(x.handingOver, node)
}

// Any reports whether some node shuts down.
func (x *Exits) Any(now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return now.Sub(x.reportedAt) < exitFor
}

// AnyWaits reports whether some node's shutdown waits for votes to move.
func (x *Exits) AnyWaits(now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return now.Sub(x.waitedAt) < exitFor
}

// Waits reports whether a node's shutdown waits for votes to move, or for a copy.
func (x *Exits) Waits(node id.Node, now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return now.Sub(x.waiting[node].at) < exitFor
}

// Insists reports whether a node's shutdown waits, and accepts any move.
func (x *Exits) Insists(node id.Node, now time.Time) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	w := x.waiting[node]
	return now.Sub(w.at) < exitFor && !w.patient
}

// reported returns what the reports say of a node.
func (x *Exits) reported(node id.Node, now time.Time) (stopping, silent bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return now.Sub(x.stopping[node]) < exitFor, now.Sub(x.silent[node]) < exitFor
}

// Presence combines the reports of the nodes that shut down with this node's own evidence.
func (t *Trackers) Presence(node id.Node, now time.Time) api.Presence {
	stopping, silent := t.Exits.reported(node, now)
	switch {
	case node != t.env.Node && (silent || t.SeemsDown(node)):
		return api.Down
	case stopping:
		return api.Stops
	}
	return api.Stays
}
