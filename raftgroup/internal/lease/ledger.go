package lease

import (
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
)

// Silences says since when, on the local clock, sessions have had no keep-alive acknowledged.
type Silences map[uint64]time.Time

// Ledger is the last checkpoint that a replica has applied, until the term of that checkpoint ends.
type Ledger struct {
	silent      Silences
	index, term uint64 // of the last entry applied
}

// Advance must see every applied entry. At the first entry of a term it returns the last checkpoint of
// the term before.
func (l *Ledger) Advance(index, term uint64) (inherited Silences) {
	switch {
	case index != l.index+1: // a snapshot may hide a newer checkpoint
		l.silent = nil
	case term != l.term:
		inherited, l.silent = l.silent, nil
	}
	l.index, l.term = index, term
	return inherited
}

// Record notes the checkpoint in the entry that Advance saw last. now must not precede its proposal.
func (l *Ledger) Record(now time.Time, m *grouppb.LeaseCheckpoint) {
	l.silent = make(Silences, len(m.Silent))
	for _, s := range m.Silent {
		l.silent[s.Session] = now.Add(-time.Duration(s.Duration))
	}
}
