package replica

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
)

// maxDirectProbe is how many bytes of entries a probe may carry again, or past a learner's relay.
const maxDirectProbe = 16 << 10

// shortenProbe takes the entries out of a large probe that would send them across the WAN twice. Raft repeats a probe
// with each heartbeat until it is answered, and probes never take a relay. An empty one finds out the same, and
// the member then streams. An entry above an append's size limit is left out of the first probe too: the member may
// have it or reject it, and it fills the queue that all groups share.
func (d *leaderDuties) shortenProbe(g *Replica, m *raftpb.Message) {
	if !isLarge(m) || !g.isLeader() {
		return
	}
	if _, streams := d.routes.flowOf(g.rn, m.GetTo()); streams {
		return
	}
	first := m.GetIndex() + 1
	repeated := d.probedFrom[m.GetTo()] == first
	if len(d.probedFrom) > len(g.state.Members) { // it has former members
		clear(d.probedFrom)
	}
	lazymap.Put(&d.probedFrom, m.GetTo(), first)
	oversized := len(m.Entries[0].GetData()) > maxMessageBytes
	switch {
	case !repeated && !oversized && !d.hasRelay(g, m.GetTo()):
	case m.GetIndex() == 0:
		m.Entries = m.Entries[:1] // the answer to an empty one would be ignored: see onMessage
	default:
		m.Entries = nil
	}
}

// noteProbeAnswer forgets a member's probe once it is answered, so that the next one is no repetition.
func (d *leaderDuties) noteProbeAnswer(m *raftpb.Message) {
	first := d.probedFrom[m.GetFrom()]
	hasEntries := !m.GetReject() && m.GetIndex() >= first
	if hasEntries || m.GetIndex()+1 == first {
		delete(d.probedFrom, m.GetFrom())
	}
}

// isLarge reports whether the entries of an append exceed maxDirectProbe.
func isLarge(m *raftpb.Message) bool {
	bytes := 0
	return slices.ContainsFunc(m.GetEntries(), func(e *raftpb.Entry) bool {
		bytes += len(e.GetData())
		return bytes > maxDirectProbe
	})
}

// hasRelay reports whether a member would get the log from its own data center.
func (d *leaderDuties) hasRelay(g *Replica, member uint64) bool {
	if votes(g.state.Conf, member) {
		return false
	}
	if d.routes.to[id.Replica(member)] == nil { // a new learner would have the log before the next tick
		d.routes.tick(g.state, g.host.Node, g.relaySites(), d.rebalancer.IsUnwell, g.now)
	}
	x := d.routes.to[id.Replica(member)]
	return x != nil && !x.paused(g.now)
}
