package admin

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat"
)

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

// notReady returns the reasons to send clients to another node. The fault of one peer or one structure
// is none: every node would report it, and a load balancer would drop them all.
func notReady(s copycat.Status) []string {
	reasons := notLive(s)
	if s.Leaving {
		reasons = append(reasons, "leaving")
	}
	for _, c := range s.Conditions {
		aboutPeer := c.Kind == copycat.ConditionVoterDown || c.Kind == copycat.ConditionPeerUnreachable || c.Kind == copycat.ConditionSiteDependency
		if c.Severity == copycat.SeverityCritical && c.Structure.IsZero() && !aboutPeer {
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
