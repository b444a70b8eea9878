package copycat

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/node/cluster/removal"
)

// Leave implements CopyCat.
func (a api) Leave(ctx context.Context) error {
	err := a.node.Depart(ctx)
	if err == nil {
		a.Shutdown()
	}
	return a.publicError(nil, err)
}

// LeaveError says what is still on a node that did not get to leave. The node
// goes on; its subscriptions have ended, unless Err is ErrNoOtherNode.
type LeaveError struct {
	Structures []StructureStatus // whose replicas are still here
	Also       string            // what else it waited for, for people: "1 replica is still being removed from the disk"
	Err        error             // why it was not waited for longer
}

// Error counts what is left, and says why.
func (e *LeaveError) Error() string {
	text := fmt.Sprintf("the node has not left: %d replicas are still here%s", len(e.Structures), listed(e.Structures))
	if e.Also != "" {
		text += "; " + e.Also
	}
	return text + ": " + e.Err.Error()
}

// Unwrap makes errors.Is see why.
func (e *LeaveError) Unwrap() error { return e.Err }

// Errors of RemoveNode.
var (
	// ErrNodeAlive means that some node still sees the node alive. A crash takes gossip some seconds to notice.
	ErrNodeAlive = removal.ErrNodeAlive
	// ErrUnknownNode means that the cluster knows no node with that name or ID.
	ErrUnknownNode = removal.ErrUnknownNode
	// ErrAmbiguousNode means that a name could stand for several nodes. The text lists their IDs.
	ErrAmbiguousNode = names.ErrAmbiguous
)

// RemoveNode removes another node that is permanently gone, as copycat remove-node does. The leaders replace its
// replicas without waiting for Config.ReplaceAfter. nameOrID is the node's Config.NodeName or its ID.
// To retire a node that still runs, call its Leave instead.
//
// Add the replacement first. Without a spare node, a structure with three voters keeps one voter and one learner, so
// one disk alone acknowledges its writes until a node is added. Five voters become three.
//
// The call returns nil when all live nodes have recorded the removal, none of their replicas lists the node, and they
// include a majority of the catalog's voters. It does not wait for a node whose disk is full once the others are done.
// A structure without a quorum cannot drop the node, and a caller that is cut off gets no confirmation, so give ctx a
// deadline. If ctx ends first, the error says what is missing, and a recorded removal continues. A removed node that
// returns is admitted again.
//
// A name means the node of that name that is down. If none is down and one runs, the call fails with ErrNodeAlive, also
// after it has removed a former node of that name: see [RemoveFormerNode]. Otherwise it is safe to repeat the call.
// Use the ID to remove a replacement that has failed too.
//
// It refuses with [ErrNodeAlive], [ErrUnknownNode] or [ErrAmbiguousNode]. Other errors are ErrClosed, and
// errors.ErrUnsupported if cc did not come from NewCopyCat.
func RemoveNode(ctx context.Context, cc CopyCat, nameOrID string) error {
	return removeNode(ctx, cc, nameOrID, removal.Present)
}

// RemoveFormerNode is [RemoveNode] for a machine that has a new disk, as copycat remove-node -former. It also succeeds
// if the voting node that had the name is gone already, and the node that has it now runs. That node stays a member.
func RemoveFormerNode(ctx context.Context, cc CopyCat, nameOrID string) error {
	return removeNode(ctx, cc, nameOrID, removal.Former)
}

func removeNode(ctx context.Context, cc CopyCat, nameOrID string, meant removal.Meaning) error {
	n, err := node.Of(cc)
	if err == nil {
		err = n.RemoveNode(ctx, nameOrID, meant)
	}
	if err != nil {
		return fmt.Errorf("remove a node: %w", err)
	}
	return nil
}

// NearestDataCenters lists the data centers that have a voting node. This node's own data center comes first, and the
// others follow in the order of their round-trip time from this node. A data center that does not answer within three
// seconds comes last, so a list that was made during an outage is still wrong after the outage.
//
// Each call measures again, which takes a few round trips to the farthest data center. It needs no quorum. The errors
// are that of ctx, ErrClosed, and errors.ErrUnsupported if cc is a wrapper or a mock.
func NearestDataCenters(ctx context.Context, cc CopyCat) ([]string, error) {
	n, err := node.Of(cc)
	if err != nil {
		return nil, err
	}
	names, err := n.NearestDataCenters(ctx)
	if err != nil {
		return nil, fmt.Errorf("measure the data centers: %w", err)
	}
	return names, nil
}

// SetPrimaryDataCenter names the data center that all structures prefer, and the catalog too, as if each had
// [WithPreferredDataCenter]. A structure's own preference and pins come first. In a cluster of two data
// centers the primary one gets every majority, so that the loss of the other stops nothing. The empty name
// means none. The cluster stores the name; backups do not.
//
// For a planned switch-over, name the other data center while both run. The call returns when leaders and
// voters have moved. If ctx ends after the name was stored, the error says so, and the moves continue.
//
// A name without a live voting node is ErrInvalidOptions. The catalog must have its quorum (ErrCatalogUnavailable).
func SetPrimaryDataCenter(ctx context.Context, cc CopyCat, name string) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	if err := n.SetPrimary(ctx, name); err != nil {
		return fmt.Errorf("set the primary data center to %q: %w", name, err)
	}
	return nil
}

// PrimaryDataCenter returns the name that SetPrimaryDataCenter has stored, or "". It needs no quorum, so a
// node that is cut off may return an earlier one. A node that has not read the catalog yet waits until ctx
// ends (ErrCatalogUnavailable).
func PrimaryDataCenter(ctx context.Context, cc CopyCat) (string, error) {
	n, err := node.Of(cc)
	if err != nil {
		return "", err
	}
	return n.Primary(ctx)
}

// AwaitStandby waits until the standby site has stored all that a structure had committed before the call,
// including its catalog record and, for a sharded store, its shards. Those changes then survive the loss of the
// primary site. The standby site is the other data center of a cluster with two and a primary one.
//
// It takes about one round trip between the sites. While the standby is unreachable, it waits until ctx ends.
// Structures lag separately, so call it between two writes if the second must not survive without the first.
//
// It returns ErrNoStandby at once if the cluster has no standby site or the structure cannot have a copy there.
// It returns ErrRebuilt if a promotion or recovery has
// ended the incarnation that this node last opened, until the program opens the structure again. With [KeepOpen],
// that is when Get returns the new handle, or when ctx derives from the context of the new call of open.
func AwaitStandby(ctx context.Context, cc CopyCat, id *ID) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	return n.AwaitStandby(ctx, id)
}

// PromoteOptions modify Promote.
type PromoteOptions struct {
	// DryRun changes nothing. It returns the plan, and the refusal if there would be one.
	DryRun bool
	// Force proceeds although a voting node of this site is silent, or a structure has no usable copy here, or a
	// better copy is unusable, or the cluster has more than two sites. It can lose changes that AwaitStandby has
	// confirmed. Make sure that the silent nodes are stopped. It includes OtherSiteStopped, and also overrides a node of
	// another site that runs but takes no calls. Both sites then take writes. It does not override a node that answers.
	Force bool
	// OtherSiteStopped says that you have made sure that the other site is stopped. Promote then proceeds although it
	// cannot check that, for example because the site's names do not resolve. It overrides no other refusal.
	OtherSiteStopped bool
}

// Promotion is what Promote has done, or would do.
type Promotion struct {
	// DataCenter is the one that takes over.
	DataCenter string
	// Structures has the catalog first, and then the structures by name.
	Structures []PromotedStructure
}

// PromotedStructure is one structure in a Promotion.
type PromotedStructure struct {
	ID      ID
	Name    string // if it has one
	Catalog bool   // it is CopyCat's own catalog
	Action  PromotionAction
	// NodeID and NodeName say where its most advanced copy is. They are empty if there is none.
	NodeID, NodeName string
	// Age is the time since the newest entry in that copy was written. Later changes are lost by a rebuild. The
	// copy of an idle structure is old and yet complete.
	Age time.Duration
	// Note says for people why a copy is missing or in doubt.
	Note string
}

// PromotionAction says what Promote does with a structure.
type PromotionAction string

// The actions of a promotion.
const (
	// PromotionRebuild: it continues from its copy in this site.
	PromotionRebuild = PromotionAction(nodestatus.ActionRebuild)
	// PromotionKeep: it has a quorum, and is left alone.
	PromotionKeep = PromotionAction(nodestatus.ActionKeep)
	// PromotionNoCopy: it should have a usable copy here and has none. It is unavailable until the other site returns.
	PromotionNoCopy = PromotionAction(nodestatus.ActionNoCopy)
	// PromotionNoStandby: it is pinned to the other site, or has one voter there. It is likewise unavailable.
	PromotionNoStandby = PromotionAction(nodestatus.ActionNoStandby)
)

// Promote makes this node's data center the primary one, after the other of two is lost. It rebuilds the catalog,
// and every structure without a quorum, from the most advanced copy here. No node restarts. Changes that had not
// reached this site are lost. Handles and subscriptions of rebuilt structures end with ErrRebuilt: see KeepOpen.
// Fencing tokens rise, and new leases wait until the old ones have expired.
//
// It returns when the structures take writes. They then have one voter for a moment; WaitHealthy waits for the others.
// After an error, call it again: it continues where it stopped. Concurrent calls in one site cause one promotion.
// On the primary site it rebuilds every structure, because the silent site may have been promoted unnoticed. Of
// two promotions, the later one wins when the sites meet.
//
// It fails with ErrPromotionRefused, and returns the plan, while a node of the other site answers: use
// SetPrimaryDataCenter then. It also refuses while such a node runs without taking calls, and when it cannot check,
// as after a failed lookup or a rejected certificate. The error lists every reason. Its -force and -other-site-stopped
// are the fields of PromoteOptions.
// It cannot tell a lost site from a partitioned one, which would go on committing and granting locks.
// Make sure that the other site is stopped. When that restarts, it waits for its link. So does this site if it
// restarts whole, until ResumeSite is called or the other site's nodes are removed.
//
// A silent node counts as lost after ten seconds, so give ctx a minute or more.
func Promote(ctx context.Context, cc CopyCat, opt PromoteOptions) (Promotion, error) {
	n, err := node.Of(cc)
	if err != nil {
		return Promotion{}, err
	}
	report, err := n.Promote(ctx, nodestatus.PromoteRequest(opt))
	p := Promotion{DataCenter: report.DataCenter}
	for _, s := range report.Structures {
		p.Structures = append(p.Structures, PromotedStructure{
			ID: s.ID, Name: s.Name, Catalog: s.Catalog, Action: PromotionAction(s.Action), NodeID: s.NodeID, NodeName: s.NodeName, Age: s.Age, Note: s.Note,
		})
	}
	return p, err
}

// ResumeSite ends the wait of this node's data center for the other of two. A data center whose nodes have all
// restarted does not know whether the other one was promoted meanwhile. It takes no writes until it reaches that one,
// and reports [ConditionAwaitingOtherSite].
//
// Call it only if the other data center was not promoted. Otherwise the changes made here afterwards are lost when
// the link returns. No handle ends, and no copy is replaced. It does nothing else, so it may be repeated.
// The error is ErrCatalogUnavailable if a node here knows of a promotion, or if no voting node here answers.
func ResumeSite(ctx context.Context, cc CopyCat) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	_, err = n.Resume(ctx)
	return err
}

// FinalizeUpgrade ends the possibility of going back to an earlier release, permanently. CopyCat then raises
// structures to this build's feature level wherever that improves them. Otherwise an upgrade becomes final a week
// after the last node was upgraded. A new cluster is final from its start.
//
// The call returns when all live nodes have stored the decision, and also ends a hold. It needs no quorum. If a node
// is older, or is down and was last seen with an older or unknown version, the error is ErrUpgradeRequired and names it.
func FinalizeUpgrade(ctx context.Context, cc CopyCat) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	if err := n.FinalizeUpgrade(ctx); err != nil {
		return fmt.Errorf("finalize the upgrade: %w", err)
	}
	return nil
}

// HoldUpgrade keeps the open upgrade, or else the next one, from becoming final by itself. With false it ends
// the hold, and the week starts again. It returns when all live upgraded nodes have stored the change.
func HoldUpgrade(ctx context.Context, cc CopyCat, hold bool) error {
	n, err := node.Of(cc)
	if err != nil {
		return err
	}
	if err := n.HoldUpgrade(ctx, hold); err != nil {
		return fmt.Errorf("change the hold on the upgrade: %w", err)
	}
	return nil
}
