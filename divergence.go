package copycat

import (
	"slices"

	"github.com/copycat-replication/copycat/raftgroup"
)

// Digester is a StateMachine whose copies are compared with each other before each snapshot.
type Digester interface {
	// StateDigest returns bytes that are equal exactly when two states are, such as a hash. Nil skips the
	// comparison. It is called like Apply, once for each snapshot, and changes wait for it.
	StateDigest() []byte
}

// ErrDiverged means that copies of a structure had different digests at the same log position.
var ErrDiverged = raftgroup.ErrDiverged

// DivergenceError is ErrDiverged with the node IDs concerned. The subscription continues.
//
//   - Outvoted copies differ from most others. Their snapshots are not adopted.
//   - Tied copies differ from each other, and no digest had the most votes.
//   - Agreeing are the other copies that were compared.
//   - Own says that the subscription which gets the error is outvoted or tied.
//   - Structure and Index say where they disagreed.
type DivergenceError = raftgroup.DivergenceError

// ConditionDiverged means that copies of a structure disagree. It is critical on the nodes whose copies
// are outvoted or tied. The cause is a *DivergenceError.
const ConditionDiverged ConditionKind = "diverged"

func (n *node) divergenceConditions() (found []Condition) {
	for g := range n.host.Load().Statuses() {
		if g.Divergence == nil || g.Deleted {
			continue
		}
		c := Condition{
			Kind: ConditionDiverged, Severity: SeverityWarning, Structure: g.Group.Structure, Cause: g.Divergence,
			Remedy: "fix the state machine, then subscribe again with empty state on each outvoted or tied node; keep the agreeing nodes running",
		}
		if slices.Contains(slices.Concat(g.Divergence.Outvoted, g.Divergence.Tied), n.dir.Identity().NodeID) {
			c.Severity = SeverityCritical
		}
		found = append(found, c)
	}
	return found
}
