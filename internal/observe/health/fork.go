package health

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/majority"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/raftgroup/api"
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

// pendingPromotionConditions reports that the node serves nothing, because it has heard of a promotion and has not
// reached the promoted catalog. It keeps that news only in memory, so a restart forgets it.
func (f *Facts) pendingPromotionConditions() []Condition {
	if f.PromotedPeer.IsZero() {
		return nil
	}
	return []Condition{{
		Kind: condition.PromotionPending, Severity: condition.Critical,
		Cause: fmt.Errorf("%w: node %s has followed a promotion, and this node serves nothing until it has reached the promoted site's catalog",
			catalog.ErrCatalogUnavailable, f.PromotedPeer),
		Remedy: "start or reconnect the promoted site's voting nodes; if the promotion was a rehearsal and they are gone, " +
			"stop every process that took part in it, delete its data directory, restart the nodes that report this, and then run copycat resume",
	}}
}

// blameWait reports that the node waits for the other site, and points the remedies of the consequences to that.
func (f *Facts) blameWait(found []Condition) []Condition {
	if !f.AwaitsOtherSite {
		return found
	}
	remedy := condition.ResumeRemedy
	if f.lacksCatalogMajority() {
		remedy = condition.MinorityWaitRemedy
	}
	for i, c := range found {
		if c.Kind.FollowsFromWait() {
			found[i].Remedy = remedy
		}
	}
	return append(found, Condition{
		Kind: condition.AwaitingOtherSite, Severity: condition.Critical, Remedy: remedy,
		Cause: fmt.Errorf("%w: this node has restarted, and does not vote until it learns whether the other data center has taken over", fault.ErrNoQuorum),
	})
}

// lacksCatalogMajority reports whether this node's data center could not elect the catalog's leader by itself.
func (f *Facts) lacksCatalogMajority() bool {
	i := slices.IndexFunc(f.Groups, func(g *api.GroupStatus) bool { return g.Group.Structure == catalog.ID })
	if i < 0 {
		return f.isPrimaryDown()
	}
	voters, elsewhere := f.Groups[i].Voters, 0
	for _, node := range voters {
		isFar := func(o gossip.Node) bool {
			return o.ID == node && !placement.SameDataCenter(o.DataCenter, f.Config.DataCenter)
		}
		if slices.ContainsFunc(f.Expected, isFar) {
			elsewhere++
		}
	}
	return elsewhere > 0 && !majority.Is(len(voters)-elsewhere, len(voters))
}
