package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	pollInterval = 100 * time.Millisecond
	tailBytes    = 4 << 20
	// closePatience bounds the wait for the end of a proposal's session, which goes on in the background.
	closePatience = 5 * time.Second
	// diskPatience is how long a disk may take for a small write before a command turns to another node.
	diskPatience = time.Second
)

// data passes a structure's log to package mirror, and its changes back. A node need not link the
// structure's package, so it interprets neither.
type data struct {
	node      *Node
	proposeOn step[nodestatus.Proposal, nodestatus.Proposed]
	leases    leases
}

func dataRoutes(n *Node) []nodestatus.Route {
	d := &data{node: n}
	n.OnExit(d.leases.evict)
	d.proposeOn = newStep(n, "/propose", d.proposeHere)
	return []nodestatus.Route{
		nodestatus.Locate.Route(bounded(n, d.awaitLocation)), nodestatus.Export.Route(d.export), nodestatus.Tail.Route(bounded(n, d.tail)), nodestatus.Propose.Route(d.propose),
		nodestatus.Create.Route(d.create), snapshotRoute(n),
	}
}

// awaitLocation repeats locate while neither the catalog nor gossip answers, as for a new lock during an election.
func (d *data) awaitLocation(ctx context.Context, s id.Structure) (nodestatus.Location, error) {
	for {
		at, err := d.locate(ctx, s)
		if !errors.Is(err, catalog.ErrCatalogUnavailable) || pace.Sleep(ctx, pollInterval) != nil {
			return at, err
		}
	}
}

// locate falls back on gossip while the catalog has no quorum.
func (d *data) locate(ctx context.Context, s id.Structure) (nodestatus.Location, error) {
	n := d.node
	at := nodestatus.Location{Cluster: n.Dir.Identity().Cluster, Group: id.Group{Structure: s}, Level: min(raftgroup.FeatureLevel, n.Upgrade().Final)}
	at.MaxProposalBytes = n.MaxProposalBytes
	if err := n.CheckID(&s); err != nil {
		return at, err
	}
	for _, o := range n.Peers.Live() {
		if level, known := n.Peers.FeatureLevel(o.ID); known {
			at.Level = min(at.Level, level)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, shardset.LookupTimeout)
	defer cancel()
	record, err := n.Catalog.Confirm(ctx, s)
	at.Group.Incarnation, at.Nodes = record.Incarnation, record.Nodes()
	if errors.Is(err, catalog.ErrCatalogUnavailable) {
		if holders := n.Peers.Holders(s); len(holders) > 0 {
			at.Group.Incarnation, err = n.Peers.Incarnations(s)[holders[0]], nil
		}
	}
	return at, n.Explain(err)
}

func (d *data) export(ctx context.Context, req nodestatus.ExportRequest, _ io.Reader, w io.Writer) error {
	ctx, cancel := d.node.Within(ctx)
	defer cancel()
	record := catalog.Record{Structure: req.Group.Structure, Incarnation: req.Group.Incarnation}
	x, err := d.node.Groups.WithPatience(req.Patience).Export(ctx, record, nil)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, x)
	return errors.Join(err, x.Close())
}

func (d *data) tail(ctx context.Context, req nodestatus.TailRequest) (nodestatus.TailAnswer, error) {
	maxBytes := uint64(tailBytes)
	if req.Wait {
		maxBytes = 0
	}
	for began := time.Now(); ; {
		t, err := d.readTail(ctx, req, maxBytes)
		due := !req.Deadline.IsZero() && t.Time.After(req.Deadline)
		if err != nil || !req.Wait || t.Index > req.After || due || time.Since(began) > nodestatus.TailWait || pace.Sleep(ctx, pollInterval) != nil {
			return nodestatus.TailAnswer(t), err
		}
	}
}

// readTail asks the catalog while the leader has not answered: the replicas may be gone. The request
// continues meanwhile, since it may only be waiting for a read delay.
func (d *data) readTail(ctx context.Context, req nodestatus.TailRequest, maxBytes uint64) (raftgroup.Tail, error) {
	ctx, cancel := context.WithCancel(ctx)
	gone := make(chan error, 1)
	go func() {
		defer cancel()
		gone <- d.awaitGone(ctx, req.Group)
	}()
	t, err := d.node.Host.Tail(ctx, req.Group, req.After, maxBytes, req.Nodes...)
	cancel()
	return t, cmp.Or(<-gone, err)
}

// awaitGone returns why an incarnation has ended, or nil when ctx ends.
func (d *data) awaitGone(ctx context.Context, group id.Group) error {
	for pace.Sleep(ctx, shardset.LookupTimeout) == nil {
		switch now, err := d.locate(ctx, group.Structure); {
		case errors.Is(err, api.ErrDeleted):
			return err
		case err == nil && group.Incarnation.Less(now.Group.Incarnation):
			return errors.New("the structure was recovered, or deleted and created again")
		}
	}
	return nil
}

// holders returns the nodes that may have a replica: this one if ownFirst is set, and then the leader's first.
func (n *Node) holders(at nodestatus.Location, ownFirst bool) (nodes []id.Node) {
	if ownFirst {
		nodes = append(nodes, n.Peers.Self)
	}
	for _, node := range slices.Concat(n.Peers.Holders(at.Group.Structure), at.Nodes) {
		if !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// probeDisk fails if this node has no replica of a structure, or its disk does not answer promptly.
func (n *Node) probeDisk(ctx context.Context, s id.Structure) error {
	ctx, cancel := context.WithTimeout(ctx, diskPatience)
	defer cancel()
	return n.Host.ProbeDisk(ctx, s)
}

// propose tries the nodes with a replica until one takes the change. Those with a slow disk come last.
func (d *data) propose(ctx context.Context, p nodestatus.Proposal) (nodestatus.Proposed, error) {
	refusal := nodestatus.Refusal("no node has a replica")
	holders := d.node.holders(p.Location, p.Lease != nil) // so that a lease depends on one node, if possible
	if p.In != nil {
		holders = []id.Node{p.In.Node}
	}
	for i, choices := 0, len(holders); i < len(holders); i++ {
		p.Probe = choices > 1 && i < choices
		done, err := d.proposeOn(ctx, holders[i], p)
		switch {
		case errors.Is(err, fault.ErrNotDelivered):
			if refusal != nodestatus.Restarted {
				refusal = nodestatus.Refusal(err.Error())
			}
		case done.Refusal == "" || ctx.Err() != nil:
			return done, err
		case done.Refusal == slowDisk:
			holders = append(holders, holders[i])
		case done.Refusal == nodestatus.Restarted:
			refusal = done.Refusal
		case done.Refusal != noReplica:
			return done, nil
		}
	}
	return nodestatus.Proposed{Refusal: refusal}, nil
}

const (
	noReplica nodestatus.Refusal = "this node has no usable replica"
	slowDisk  nodestatus.Refusal = "this node's disk does not answer"
)

// proposeHere subscribes to the replica that is here, and never asks for one.
func (d *data) proposeHere(ctx context.Context, p nodestatus.Proposal) (nodestatus.Proposed, error) {
	n := d.node
	if p.In != nil && p.Lease != nil {
		return d.leases.step(ctx, p)
	}
	if g, here := n.Host.GroupStatus(p.Group.Structure); !here || g.Group != p.Group || g.Failed {
		return nodestatus.Proposed{Refusal: noReplica}, nil
	}
	if p.In != nil {
		return d.leases.commitOnce(ctx, p)
	}
	if p.Probe && n.probeDisk(ctx, p.Group.Structure) != nil {
		return nodestatus.Proposed{Refusal: slowDisk}, nil
	}
	if p.Encrypted && p.Change != nil {
		return nodestatus.Proposed{Refusal: "an encrypted change needs a session"}, nil
	}
	cfg := api.SubscriptionConfig{Structure: p.Group.Structure, Machine: blind{}, MaxProposal: n.MaxProposalBytes, Relay: p.Encrypted}
	if p.Lease != nil {
		if cfg.SessionTTL = p.Lease.TTL; raftgroup.CheckSessionTTL(cfg.SessionTTL) != nil || cfg.SessionTTL > nodestatus.MaxLeaseTTL {
			return nodestatus.Proposed{Refusal: "the TTL is out of range"}, nil
		}
	}
	sub, err := n.Host.Subscribe(cfg)
	if err != nil {
		return nodestatus.Proposed{Refusal: noReplica}, nil // the node leaves or shuts down
	}
	if p.Hold || p.Lease != nil {
		return d.openLease(ctx, p, sub), nil
	}
	defer d.unsubscribe(sub)
	if p.Require != 0 {
		return nodestatus.Proposed{}, sub.RequireFeatureLevel(ctx, p.Require)
	}
	return commit(ctx, sub, 0, p)
}

func (d *data) unsubscribe(sub *raftgroup.Subscription) {
	closing, cancel := context.WithTimeout(d.node.Context(), closePatience)
	defer cancel()
	_ = sub.Unsubscribe(closing)
}

// commit proposes p's change in a session, or in any if that is zero.
func commit(ctx context.Context, sub *raftgroup.Subscription, session api.SessionID, p nodestatus.Proposal) (nodestatus.Proposed, error) {
	if p.Change == nil {
		_, err := sub.Session(ctx)
		return nodestatus.Proposed{}, err
	}
	if p.Freeing {
		ctx = raftgroup.UseDiskReserve(ctx)
	}
	result, err := sub.ProposeInSession(ctx, session, p.Change)
	if index, ok := result.(uint64); ok {
		return nodestatus.Proposed{Index: index}, nil
	}
	if errors.Is(err, api.ErrOutcomeUnknown) || errors.Is(err, api.ErrNoResult) {
		return nodestatus.Proposed{}, err
	}
	return nodestatus.Proposed{Refusal: nodestatus.Refusal(fmt.Sprint(err))}, nil
}
