package clusterstatus

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// UpgradeFacts is the upgrade as one node sees it.
type UpgradeFacts struct {
	Level, Final uint32
	Cause        string
	Held         bool
	// Older, Unknown and Doubters keep the week from running. A doubter knows of an older or unknown node.
	Older, Unknown, Doubters []id.Node
	// Due is the end of the week, or zero if it does not run. After it, the upgrade waits for Dissenters.
	Due        time.Time
	Dissenters []id.Node
}

// Upgrade says to which release the cluster can go back, and what has ended or will end that.
type Upgrade struct {
	Open       bool   `json:"open"` // the final level is below that of Cluster.SeenFrom
	FinalLevel uint32 `json:"final_level"`
	// RollbackLevel is the lowest feature level that a release needs to run the cluster.
	RollbackLevel uint32    `json:"rollback_level"`
	Held          bool      `json:"held"`
	FinalizesAt   time.Time `json:"finalizes_at,omitzero"`
	WaitsFor      []string  `json:"waits_for,omitempty"` // the nodes that keep the upgrade from becoming final
	// Rollback and Next say all that in sentences.
	Rollback string `json:"rollback"`
	Next     string `json:"next"`
}

const (
	// maxUpgradeNames bounds the names in a sentence.
	maxUpgradeNames = 5
	// lastReleaseLevel is the lowest level to which this build can be rolled back, however low the final level is.
	lastReleaseLevel = 6
)

func someOf(names []string) string {
	if more := len(names) - maxUpgradeNames; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxUpgradeNames], ", "), more)
	}
	return strings.Join(names, ", ")
}

func describeUpgrade(f *UpgradeFacts, c *Cluster) *Upgrade {
	if f == nil {
		return nil
	}
	lowest := max(f.Final, lastReleaseLevel)
	u := &Upgrade{Open: f.Final < f.Level, FinalLevel: f.Final, RollbackLevel: lowest, Held: f.Held, FinalizesAt: f.Due}
	var raised, silent []string
	for _, s := range c.Structures {
		switch name := cmp.Or(s.Name, s.ID); {
		case s.Level == nil && s.State == NoQuorum:
			silent = append(silent, name)
		case s.Level != nil && *s.Level > lowest:
			u.RollbackLevel, raised = max(u.RollbackLevel, *s.Level), append(raised, name)
		}
	}
	slices.Sort(raised)
	switch {
	case len(raised) > 0:
		u.Rollback = fmt.Sprintf("The cluster needs a release of feature level %d, because the program has used a newer feature in %s.", u.RollbackLevel, someOf(raised))
	case !u.Open:
		u.Rollback = fmt.Sprintf("The cluster can run any release of feature level %d. It cannot go back further, because %s.", f.Final, f.Cause)
	case f.Level <= lowest: // finalizing changes nothing about the rollback
		u.Rollback = fmt.Sprintf("The cluster can go back to a release of feature level %d.", lowest)
	default:
		u.Rollback = fmt.Sprintf("The cluster can go back to a release of feature level %d, until the upgrade is final or the program uses a newer feature.", lowest)
	}
	if u.Open && len(silent) > 0 {
		u.Rollback += " The level of " + someOf(silent) + " is unknown, and may prevent a rollback."
	}
	u.WaitsFor, u.Next = f.next(UniqueNames(c.Nodes))
	return u
}

// next says what will make the upgrade final, and which nodes that waits for.
func (f *UpgradeFacts) next(names NodeNames) (waitsFor []string, text string) {
	var nodes []id.Node
	switch {
	case f.Final >= f.Level && f.Held:
		return nil, "No upgrade is open. The hold will keep the next one open."
	case f.Final >= f.Level:
		return nil, "No upgrade is open."
	case len(f.Older)+len(f.Unknown) > 0:
		nodes, text = slices.Concat(f.Older, f.Unknown), "The upgrade waits for these nodes to run the new release, or to be removed: %s."
	case len(f.Doubters) > 0:
		nodes, text = f.Doubters, "The upgrade waits, because these nodes know of a node that may be older: %s."
	case len(f.Dissenters) > 0:
		nodes, text = f.Dissenters, "The week is over. The upgrade becomes final when these nodes confirm that: %s."
	case f.Held:
		return nil, "The upgrade is held. End that with copycat upgrade -finalize or -resume."
	case f.Due.IsZero():
		return nil, "The upgrade waits until this node has heard from the others."
	default:
		return nil, "The upgrade becomes final at " + f.Due.UTC().Format("2006-01-02 15:04Z") + ", or by copycat upgrade -finalize. To keep it open, use -hold."
	}
	var labels []string
	for _, node := range nodes {
		waitsFor = append(waitsFor, node.String())
		labels = append(labels, names.Of(node.String()))
	}
	if f.Held {
		text += " It is also held."
	}
	return waitsFor, fmt.Sprintf(text, someOf(labels))
}
