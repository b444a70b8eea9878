package promotion

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/transport"
)

// situation is all that decides whether a promotion may begin.
type situation struct {
	nodestatus.PromoteRequest
	rollCall

	site      string
	isPrimary bool      // the catalog's copy here prefers this site
	begun     bool      // and a promotion or a recovery has rebuilt that copy
	overtaken bool      // an answering node is in a later timeline
	plan      []verdict // the catalog first
}

// refusal lists every reason against the promotion, so that an operator who waives one knows of the others.
// It is empty if the promotion may begin.
func (s situation) refusal() string {
	reasons := slices.Concat(s.objectionsThere(), s.objectionsHere())
	if len(reasons) > 1 {
		for i, reason := range reasons {
			reasons[i] = fmt.Sprintf("(%d) %s", i+1, reason)
		}
	}
	return strings.Join(reasons, ". ")
}

// objectionsThere says why another site may go on taking writes.
func (s situation) objectionsThere() (reasons []string) {
	var answers, runs, tooOld, doubts []string
	for _, o := range s.answering {
		answers = append(answers, fmt.Sprintf("node %s in data center %q answers", o.ID, o.DataCenter))
	}
	for _, u := range s.unusable {
		switch {
		case u.InDoubt:
			doubts = append(doubts, fmt.Sprintf("node %s in another data center may be running (%s)", u.Node, u.Cause))
		case u.TooOld:
			tooOld = append(tooOld, fmt.Sprintf("node %s in another data center runs release 0.13 or older", u.Node))
		default:
			runs = append(runs, fmt.Sprintf("node %s in another data center runs, although this one cannot connect to it (%s)", u.Node, u.Cause))
		}
	}
	switch {
	case len(answers) == 0:
		if len(s.otherSites) > 1 && !s.Force {
			reasons = append(reasons, fmt.Sprintf("the cluster has %d other data centers, %q, which may still have their majority. A promotion would discard "+
				"all that they have acknowledged without this one. Restore the link, or make sure that they are stopped and use -force", len(s.otherSites), s.otherSites))
		}
	case s.overtaken:
		reasons = append(reasons, fmt.Sprintf("data center %q was promoted later, and this one is about to follow it", s.answering[0].DataCenter))
	case s.begun: // the old site is back, and the promotion is completed together with it
	case s.isPrimary:
		reasons = append(reasons, fmt.Sprintf("data center %q is the primary one already, and %s", s.site, enumerate(answers)))
	default:
		reasons = append(reasons, fmt.Sprintf("%s. To switch over without a loss, use copycat primary -set %q or SetPrimaryDataCenter. "+
			"If the rest of that data center is lost, stop this node and any other that answers", enumerate(answers), s.site))
	}
	if len(runs) > 0 && !s.Force {
		reasons = append(reasons, enumerate(runs)+". Both would take writes. "+
			"Repair the certificates or the link, or make sure that the other data center is stopped and use -force")
	}
	if len(tooOld) > 0 && !s.Force {
		reasons = append(reasons, enumerate(tooOld)+". Both would take writes. "+
			"To connect them, "+transport.OlderVersionRemedy+". Or make sure that the other data center is stopped and use -force")
	}
	if len(doubts) > 0 && !s.Force && !s.OtherSiteStopped {
		reasons = append(reasons, enumerate(doubts)+". "+
			"Repair the connection, or make sure that the other data center is stopped and use -other-site-stopped")
	}
	return reasons
}

// objectionsHere says why this site must not take over with what it has.
func (s situation) objectionsHere() (reasons []string) {
	lacking := slices.DeleteFunc(slices.Clone(s.plan), func(v verdict) bool { return v.action != nodestatus.ActionNoCopy })
	rebuilds := slices.ContainsFunc(s.plan, func(v verdict) bool { return v.action == nodestatus.ActionRebuild && !v.hasQuorum() })
	needsBestCopy := rebuilds || len(lacking) > 0
	if len(s.silent) > 0 && !s.Force && needsBestCopy {
		reasons = append(reasons, fmt.Sprintf("a better copy may be on a node of this data center that does not take part: %s. "+
			"Start or upgrade it, or stop it and use -force", strings.Join(s.silent, ", ")))
	}
	catalog := s.plan[0]
	wasAccepted := s.begun && catalog.action != nodestatus.ActionNoCopy // when the promotion began
	switch {
	case catalog.current == nil:
		reasons = append(reasons, fmt.Sprintf("the catalog has no usable copy in this data center (%s). Bring the other one back, or restore a backup", catalog.note))
	case len(lacking) > 0 && !s.Force && !wasAccepted:
		listed := slices.DeleteFunc(slices.Clone(s.plan), func(v verdict) bool { return v.action == "" })
		example := lacking[0].structure.String()
		if name := lacking[0].record.Label.Name; name != "" {
			example = strconv.Quote(name)
		}
		reasons = append(reasons, fmt.Sprintf("this data center lacks a usable copy of %d of %d structures, such as %s (%s). Use -force to take over with what is here",
			len(lacking), len(listed), example, lacking[0].note))
	}
	return reasons
}

// maxEnumerated bounds the nodes of another site that one reason describes.
const maxEnumerated = 3

func enumerate(nodes []string) string {
	if more := len(nodes) - maxEnumerated; more > 0 {
		return fmt.Sprintf("%s; likewise %d more", strings.Join(nodes[:maxEnumerated], "; "), more)
	}
	return strings.Join(nodes, "; ")
}
