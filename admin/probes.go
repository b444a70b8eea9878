package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat"
)

// probeStatus returns as much of the node's status as notLive needs, or notReady too. Its cost does not grow
// with the number of structures.
func (h *handler) probeStatus(readiness bool) copycat.Status {
	if h.node == nil {
		return h.cc.Status()
	}
	s := copycat.Status{Storage: h.node.StorageHealth(), Leaving: h.node.Leaving()}
	if !readiness {
		return s
	}
	for _, c := range h.node.OwnConditions() {
		s.Conditions = append(s.Conditions, copycat.Condition{Kind: copycat.ConditionKind(c.Kind), Severity: copycat.Severity(c.Severity), Structure: c.Structure})
	}
	for g := range h.node.Host().Statuses() { // one structure stands for all: the first that has a leader
		if s.Structures == nil {
			s.Structures = make([]copycat.StructureStatus, 1)
		}
		if !g.LeaderNode.IsZero() {
			s.Structures[0].Leader = g.LeaderNode.String()
			break
		}
	}
	return s
}

// notLive returns the faults that only a restart clears.
func notLive(s copycat.Status) []string {
	switch {
	case errors.Is(s.Storage, copycat.ErrClosed):
		return []string{"shut_down"}
	case errors.Is(s.Storage, copycat.ErrStorageFailed):
		return []string{string(copycat.ConditionStorageFailed)}
	}
	return nil
}

// notReady adds to the function of that name what only the node itself knows.
func (h *handler) notReady(ctx context.Context) []string {
	reasons := notReady(h.probeStatus(true))
	if h.node != nil && h.node.TakingOver(ctx) {
		reasons = append(reasons, "taking_over")
	}
	return reasons
}

// notReady returns the reasons to send clients to another node. The fault of one peer or one structure
// is none: every node would report it, and a load balancer would drop them all.
func notReady(s copycat.Status) []string {
	reasons := notLive(s)
	if s.Leaving {
		reasons = append(reasons, "leaving")
	}
	for _, c := range s.Conditions {
		aboutPeer := c.Kind == copycat.ConditionVoterDown || c.Kind == copycat.ConditionPeerUnreachable || c.Kind == copycat.ConditionSiteDependency
		// These three are critical only together with a consequence, which decides.
		derived := c.Kind == copycat.ConditionCredentialsRejected || c.Kind == copycat.ConditionCertificateUnsuitable ||
			c.Kind == copycat.ConditionAddressUnreachable
		if c.Severity == copycat.SeverityCritical && c.Structure.IsZero() && !aboutPeer && !derived {
			reasons = append(reasons, string(c.Kind))
		}
	}
	hasLeader := func(g copycat.StructureStatus) bool { return g.Leader != "" }
	if len(s.Structures) > 0 && !slices.ContainsFunc(s.Structures, hasLeader) {
		reasons = append(reasons, "no_leader")
	}
	slices.Sort(reasons)
	return slices.Compact(reasons)
}

func answerProbe(w http.ResponseWriter, failures []string) {
	if len(failures) > 0 {
		http.Error(w, strings.Join(failures, "\n"), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, "ok\n")
}
