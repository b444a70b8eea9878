package liveness

import (
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"sync"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// The audit finds quiesced replicas whose peer has changed silently, such as a follower whose leader has stepped
// down. Each pong carries a digest of the leaders and terms that the two nodes share. Only while it differs from
// the local one do pings list groups. The digest covers active groups too, so waking and quiescing do not change it.

const (
	// auditPerPing is how many groups a ping lists: ten thousand take 16 s.
	auditPerPing = 64
	// eagerPasses is how often all groups are listed at the full rate for one mismatch. A mismatch that lasts
	// longer probably belongs to an active group, so only one ping in slowAudit lists groups from then on.
	eagerPasses = 3
	slowAudit   = 10
)

// Pairs sums up the leader-follower relations between this node's replicas and each other node.
// It is safe for concurrent use, and the zero value is empty.
type Pairs struct {
	mu     sync.Mutex
	byNode map[id.Node]pairSums
}

type pairSums struct {
	leads, follows uint64 // sums of relation hashes, by this node's role
	followed       int    // local replicas whose leader is there
}

// Replace counts a replica's status instead of its previous one. Either may be nil.
func (p *Pairs) Replace(was, now *api.GroupStatus) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.countLocked(was, -1)
	p.countLocked(now, 1)
}

func (p *Pairs) countLocked(st *api.GroupStatus, sign int) {
	switch {
	case st == nil || st.Deleted: // a deleted group's leader outlasts its followers, which must not start an audit
	case st.IsLeader:
		for _, members := range [...]map[id.Replica]id.Node{st.Voters, st.Learners} {
			for r, node := range members {
				if r != st.Replica {
					p.addLocked(node, pairSums{leads: uint64(sign) * relation(st, r)})
				}
			}
		}
	case !st.LeaderNode.IsZero():
		p.addLocked(st.LeaderNode, pairSums{follows: uint64(sign) * relation(st, st.Replica), followed: sign})
	}
}

func (p *Pairs) addLocked(node id.Node, d pairSums) {
	if p.byNode == nil {
		p.byNode = make(map[id.Node]pairSums)
	}
	s := p.byNode[node]
	s = pairSums{s.leads + d.leads, s.follows + d.follows, s.followed + d.followed}
	if p.byNode[node] = s; s == (pairSums{}) {
		delete(p.byNode, node)
	}
}

// relation hashes what a leader and one follower agree on. It is part of the wire format.
func relation(st *api.GroupStatus, follower id.Replica) uint64 {
	b := append(make([]byte, 0, 48), st.Group.Structure[:]...)
	for _, n := range [...]uint64{st.Group.Incarnation.Birth, uint64(st.Group.Incarnation.Recovery), st.Term, uint64(follower)} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	sum := sha256.Sum256(b)
	return binary.LittleEndian.Uint64(sum[:])
}

func (p *Pairs) with(node id.Node) pairSums {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byNode[node]
}

// Digest is what this node's pongs to another one carry. It is never 0.
func (p *Pairs) Digest(to id.Node) uint64 {
	s := p.with(to)
	return digest(s.leads, s.follows)
}

// Expected is the Digest of another node that agrees with this one.
func (p *Pairs) Expected(from id.Node) uint64 {
	s := p.with(from)
	return digest(s.follows, s.leads)
}

func digest(leads, follows uint64) uint64 { return (leads + bits.RotateLeft64(follows, 32)) | 1 }

// Follows reports whether a replica on this node has its leader on another one.
func (p *Pairs) Follows(node id.Node) bool { return p.with(node).followed > 0 }

// audit is the state of the audit of one peer.
type audit struct {
	compared bool   // a pong has arrived
	mismatch uint64 // the difference at the last pong
	listed   int    // groups, since that changed or a group quiesced
	cursor   int    // the next group to list
}

// Compare notes the digest in a node's pong.
func (w *Watch[T]) Compare(node id.Node, got, expected uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.peer(node, false); p != nil {
		if p.mismatch != got-expected {
			p.listed = 0
		}
		p.compared, p.mismatch = true, got-expected
	}
}

// auditLocked lists the next groups that p is believed to lead, or to have a replica of.
func (w *Watch[T]) auditLocked(p *watchedPeer[T]) (asks grouppb.NodePing) {
	if p.compared && (p.mismatch == 0 || p.listed >= eagerPasses*len(p.groups) && w.ticks%slowAudit != 0) {
		return asks
	}
	about := make([]grouppb.Led, min(len(p.groups), auditPerPing))
	p.listed += len(about)
	for i := range about {
		if p.cursor >= len(p.groups) {
			p.cursor = 0
		}
		rel := p.groups[p.cursor]
		p.cursor++
		g, led := rel.r, &about[i]
		led.Structure = g.Key.Structure[:] // of a group that rests, which is not written to any more
		led.Birth, led.Recovery, led.Term = g.Key.Incarnation.Birth, g.Key.Incarnation.Recovery, rel.r.Term
		if rel.r.Led {
			led.Replica = uint64(g.Self)
			asks.Led = append(asks.Led, led)
		} else {
			led.Replica = uint64(rel.r.relies[rel.i].Replica)
			asks.Leads = append(asks.Leads, led)
		}
	}
	return asks
}
