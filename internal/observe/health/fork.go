package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/condition"
)

// forkConditions reports that both sites were promoted, for as long as this node keeps a replica that the losing one rebuilt.
func (f *Facts) forkConditions() []Condition {
	if f.Fork == nil || !slices.ContainsFunc(f.Superseded, func(g id.Group) bool { return g.Incarnation.Recovery == f.Fork.Abandoned }) {
		return nil
	}
	cause := "both data centers were promoted, and the later promotion has replaced all that this one changed after its own"
	if f.Fork.Kept > 0 {
		names := strings.Join(f.Fork.Names, ", ")
		if more := f.Fork.Kept - len(f.Fork.Names); more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		cause += "; fencing tokens and revisions are now lower than those issued here in " + names
	}
	return []Condition{{
		Kind: condition.PromotionFork, Severity: condition.Warning, Cause: errors.New(cause),
		Remedy: "save the lost changes with copycat backup -superseded, then remove them with copycat purge",
	}}
}
