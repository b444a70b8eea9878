package gossip

import (
	"github.com/copycat-replication/copycat/id"
	"github.com/hashicorp/memberlist"
)

const (
	senders = 3  // so that a peer that hangs does not hold up the others
	maxJobs = 64 // requests and answers that wait for a sender
)

// job is a request to send, or an answer to make and send.
type job struct {
	node   id.Node
	to     *memberlist.Node
	since  []version
	answer bool
}

// target is where to send to a member. It is a copy: memberlist's own Node may
// change under memberlist's lock at any time.
func (m *member) target(node id.Node) *memberlist.Node {
	return &memberlist.Node{Name: node.String(), Addr: m.address.Addr().AsSlice(), Port: m.address.Port()}
}

// enqueue drops a job if the queue is full; what is lost is asked for again.
func (g *Gossip) enqueue(j job) {
	select {
	case g.jobs <- j:
	default:
		g.counters.dropped.Add(1)
		g.finish(j)
	}
}

// finish makes room for the next job of that kind, for the same node.
func (g *Gossip) finish(j job) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if j.answer {
		delete(g.answering, j.node)
	} else {
		delete(g.directory.asking, j.node)
	}
}

// send works off the jobs, until Close.
func (g *Gossip) send() {
	for {
		select {
		case <-g.ctx.Done():
			return
		case j := <-g.jobs:
			if j.answer {
				g.sendAnswer(j)
			} else {
				g.sendTo(j.to, encodeWant(sender{g.cluster(), g.config.Node}, j.since)) // what is lost is asked for again
			}
			g.finish(j)
		}
	}
}

// sendAnswer makes the pages only now, so that nothing but the page that is
// being sent takes memory.
func (g *Gossip) sendAnswer(j job) {
	since := j.since
	for budget := maxAnswerBytes; ; {
		g.mu.RLock()
		updates, more := g.directory.pages(since, maxPageBytes, min(maxPageBytes, budget))
		g.mu.RUnlock()
		for i := range updates {
			budget -= updates[i].size()
		}
		last := !more || budget <= 0
		b := encodePage(page{sender{g.cluster(), g.config.Node}, updates, last})
		if !g.sendTo(j.to, b) || last {
			return
		}
		since = advanceSince(since, updates)
	}
}

// advanceSince is what is left to send after updates.
func advanceSince(since []version, updates []update) []version {
	reached := make(map[id.Node]*update, len(updates))
	for i := range updates {
		reached[updates[i].node] = &updates[i]
	}
	next := make([]version, len(since))
	for i, v := range since {
		if u := reached[v.node]; u != nil {
			v.epoch, v.sequence = u.epoch, u.to
		}
		next[i] = v
	}
	return next
}

// sendTo reports whether a message has gone out.
func (g *Gossip) sendTo(to *memberlist.Node, b []byte) bool {
	if err := g.list.Load().SendReliable(to, b); err != nil {
		g.log.Debug("sending to a peer", "peer", to.Name, "bytes", len(b), "error", err)
		return false
	}
	return true
}
