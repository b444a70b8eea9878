package subscription

import (
	"errors"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/text/redact"
)

// A copy is incomplete once its state machine has dropped data that it does not know (see ability.Dropper).
// Its snapshot would erase that data for everybody, so it declines requests, and votes on no digest.

var errDroppedEncrypted = redact.Safe{Err: errors.New("the copy has dropped a field or change that this program does not know; " +
	"the structure is encrypted, so the field is not named")}

// noteDropped follows a call of Apply or Restore. A restore decides anew whether the copy is incomplete.
func (m *machine) noteDropped(restored bool) {
	if m.dropper == nil {
		return
	}
	dropped := m.dropper.Dropped()
	if dropped == nil {
		if restored {
			m.obstacles.incomplete.Store(nil)
		}
		return
	}
	if m.cfg.Keyring != nil {
		dropped = errDroppedEncrypted
	}
	if m.obstacles.incomplete.Swap(new(dropped)) == nil {
		m.env.Logger.Warn("a copy is incomplete, and leaves snapshots to other subscribers",
			"structure", m.cfg.Structure.String(), "cause", dropped, "remedy", fault.IncompleteRemedy)
	}
}

func (m *machine) isIncomplete() bool { return m.obstacles.incomplete.Load() != nil }

// decline refuses the request for a snapshot at an index. That is not an error of the program.
func (m *machine) decline(index uint64) {
	m.obstacles.declinedMake.Store(index) // first: the step reads it after failedMake
	m.obstacles.failedMake.Store(index)
}

// DeclinedMake is the index of the last snapshot request that the subscription declined because its copy is incomplete.
func (p Port) DeclinedMake() uint64 { return p.s.obstacles.declinedMake.Load() }

// AbstainedAt is the index of the last snapshot request at which it withheld its digest for that reason.
func (p Port) AbstainedAt() uint64 { return p.s.obstacles.abstainedAt.Load() }
