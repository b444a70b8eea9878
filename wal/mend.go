package wal

import (
	"errors"

	"go.etcd.io/raft/v3/raftpb"
)

// Mend puts committed entries back that the cold store lacks, as it does after it was set
// aside; the caller has them from another replica. Nil says that the first of them can be
// read. What is there, and damaged, stays as it is, and the error tells of it.
func (l *Log) Mend(number uint64, entries []*raftpb.Entry) error {
	l.reclaimer.mu.Lock()
	defer l.reclaimer.mu.Unlock()
	first := entries[0].GetIndex()
	if _, err := l.Entries(number, first, first+1, 1); !errors.Is(err, errColdMissing) {
		return err
	}
	job := moveJob{group: number}
	l.index.mu.RLock()
	g, err := l.index.groupLocked(number)
	for i := 0; err == nil && i < len(entries) && entries[i].GetIndex() < g.first; i++ {
		e := entries[i]
		if term, ok := g.term(e.GetIndex()); !ok || term != e.GetTerm() {
			break
		}
		r := ColdRecord{Key: ColdKey{number, e.GetIndex()}, Bytes: appendRecord(nil, number, e)}
		job.records = append(job.records, r)
		job.chunk.bytes += uint64(len(r.Bytes))
	}
	l.index.mu.RUnlock()
	if err != nil {
		return err
	}
	if err := l.reclaimer.putCold([]moveJob{job}, l.reclaimer.emptyAllTrash()); err != nil {
		return err
	}
	l.index.noteRepaired(number, span{first, first + uint64(len(job.records)) - 1})
	return nil
}
