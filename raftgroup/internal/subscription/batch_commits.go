package subscription

import (
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/position"
)

// A BatchApplier's batch fills like a handle's, but keeps the Commit of each entry. It is larger, because each batch
// costs a database a sync. It also ends before each entry without changes (see machine.enter), so the order of the
// calls is that of the log.

const (
	fullCommitsChanges = 4096
	fullCommitsBytes   = 4 << 20
)

// addCommit takes the entry that is ready.
func (m *machine) addCommit(d *deliverer) {
	b, at, e := &m.batch, d.cursor.State, &d.readyFrom
	b.commits = append(b.commits, api.CommitChanges{Commit: at.Commit(m.cluster, e, position.CallLast, e.Proposer())})
	b.deliveries, b.at = append(b.deliveries, *e), at
	b.take(d, bytesOf(d.ready))
	isFull := len(b.changes) >= fullCommitsChanges || b.bytes >= fullCommitsBytes
	if isFull || m.timers != nil { // whether the next entry fires a timer depends on this one's effect
		m.applyBatch()
	}
}

// applyCommits calls ApplyCommits, and answers the proposals and reads of each entry.
func (m *machine) applyCommits() {
	b, start := &m.batch, 0
	for i, end := range b.ends {
		b.commits[i].Changes, start = b.changes[start:end:end], end
	}
	var results []any
	err := m.call("ApplyCommits", func() (err error) {
		if m.env.ObserveApply != nil {
			defer m.observeApply(m.env.Clock.Now())
		}
		results, err = m.batcher.ApplyCommits(b.commits)
		return err
	})
	m.failStorage(err)
	m.publishDeadline(b.at)
	if m.broken != nil {
		return
	}
	start = 0
	for i, end := range b.ends {
		m.advance(b.indexes[i], &b.deliveries[i], results[min(start, len(results)):min(end, len(results))])
		start = end
	}
}
