package appendflow

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/raftcodec"
)

// maxDirectProbe is how many bytes of entries a probe may carry again, or past a learner's relay.
const maxDirectProbe = 16 << 10

// Probes remembers a leader's large probes until they are answered.
type Probes struct {
	first map[uint64]uint64 // the index of the first entry, by member
}

// Shorten takes the entries out of a large probe that would send them across the WAN twice. Raft repeats a probe
// with each heartbeat until it is answered, and probes never take a relay. An empty one finds out the same, and
// the member then streams. An entry above an append's size limit is left out of the first probe too: the member may
// have it or reject it, and it fills the queue that all groups share.
func (p *Probes) Shorten(m *raftpb.Message, members int, hasRelay func() bool) {
	first := m.GetIndex() + 1
	repeated := p.first[m.GetTo()] == first
	if len(p.first) > members { // it has former members
		clear(p.first)
	}
	lazymap.Put(&p.first, m.GetTo(), first)
	oversized := len(m.Entries[0].GetData()) > raftcodec.MaxAppendBytes
	switch {
	case !repeated && !oversized && !hasRelay():
	case m.GetIndex() == 0:
		m.Entries = m.Entries[:1] // the answer to an empty one would be ignored: see Replica.onMessage
	default:
		m.Entries = nil
	}
}

// OnAnswer forgets a member's probe once it is answered, so that the next one is no repetition.
func (p *Probes) OnAnswer(m *raftpb.Message) {
	first := p.first[m.GetFrom()]
	hasEntries := !m.GetReject() && m.GetIndex() >= first
	if hasEntries || m.GetIndex()+1 == first {
		delete(p.first, m.GetFrom())
	}
}

// IsLarge reports whether the entries of an append exceed maxDirectProbe.
func IsLarge(m *raftpb.Message) bool {
	bytes := 0
	return slices.ContainsFunc(m.GetEntries(), func(e *raftpb.Entry) bool {
		bytes += len(e.GetData())
		return bytes > maxDirectProbe
	})
}
