// Package reason has codes that stand beside texts for people, so that no decision depends on a wording.
package reason

import "strings"

// Code says what a text means. Most texts have none.
type Code string

// The codes travel between nodes, and to the command.
const (
	NodeDown      Code = "down"           // a node answers on neither port
	Promote       Code = "promote"        // condition.PromoteRemedy
	Resume        Code = "resume"         // condition.ResumeRemedy
	ArchiveQuorum Code = "archive_quorum" // condition.ArchiveQuorumRemedy
	OtherCluster  Code = "other_cluster"  // condition.OtherClusterRemedy
)

// LacksNodes reports whether the text of api.GroupStatus.Waits, which has no code, says that a group has fewer voters
// than desired, and that no node can take another yet.
func LacksNodes(waits string) bool {
	return strings.HasSuffix(waits, "too few nodes") || strings.HasSuffix(waits, "too few established nodes")
}
