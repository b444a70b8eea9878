// Package reason has codes that stand beside texts for people, so that no decision depends on a wording.
package reason

import "strings"

// Code says what a text means. Most texts have none.
type Code string

// The codes travel between nodes, and to the command.
const (
	NodeDown      Code = "down"           // a node answers on neither port
	TooFewNodes   Code = "too_few_nodes"  // a group has fewer voters than desired, and no node can take another
	Promote       Code = "promote"        // condition.PromoteRemedy
	Resume        Code = "resume"         // condition.ResumeRemedy
	ArchiveQuorum Code = "archive_quorum" // condition.ArchiveQuorumRemedy
	OtherCluster  Code = "other_cluster"  // condition.OtherClusterRemedy
)

// Or returns c, or CodeOf(text) if there is none.
func (c Code) Or(text string) Code {
	if c != "" {
		return c
	}
	return CodeOf(text)
}

// CodeOf reads a text that comes without a code: from an older release, or in api.GroupStatus.Waits.
// These wordings were released, so they stay here even if today's texts change.
func CodeOf(text string) Code {
	switch {
	case text == "it is stopped or cut off":
		return NodeDown
	case strings.HasSuffix(text, "too few nodes"):
		return TooFewNodes
	case strings.HasPrefix(text, "start or reconnect the other site; if it is lost"):
		return Promote
	case strings.HasPrefix(text, "start the nodes that are down, or see the other conditions; the archiver"):
		return ArchiveQuorum
	}
	return ""
}
