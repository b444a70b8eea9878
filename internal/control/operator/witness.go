package operator

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
)

// askedAtOnce bounds the concurrent requests to a witness. Each may wait for nodes that do not answer.
const askedAtOnce = 32

// Witness is a running node that tells a recovery which replicas the live nodes hold.
type Witness struct {
	// HasCatalog reports whether the catalog has committed for it. Otherwise the witness knows
	// nothing of deletions, and may be on the minority side of a partition.
	HasCatalog bool

	dir      string
	reports  []Report
	surveyed []nodestatus.Node // the nodes that its answers cover

	catalogOnly bool
}

// NewWitness contacts the node that runs on dir. It may wait 20 seconds for a catalog without a quorum.
// catalogOnly says that no other group is to be recovered.
func NewWitness(ctx context.Context, dir string, reports []Report, catalogOnly bool) (*Witness, error) {
	st, err := nodestatus.Ask(ctx, dir)
	switch {
	case errors.Is(err, nodestatus.ErrNotRunning):
		return nil, fmt.Errorf("%w; name a running node, or leave -ask out if no node with replicas runs", err)
	case err != nil:
		return nil, err
	case st.ClusterID != reports[0].Identity.ClusterID:
		return nil, fmt.Errorf("the node on %s is of another cluster than %s; stop it if it replaces a lost node, and leave -ask out unless a node of this cluster runs", dir, reports[0].Dir)
	}
	w := &Witness{dir: dir, reports: reports, catalogOnly: catalogOnly}
	held, err := nodestatus.GetSurvey.Call(ctx, dir, catalog.ID)
	if err != nil {
		return nil, err
	}
	w.surveyed = slices.DeleteFunc(st.Nodes, func(n nodestatus.Node) bool {
		return !slices.ContainsFunc(held.Nodes, func(h nodestatus.Holding) bool { return h.NodeID == n.NodeID && h.Error == "" })
	})
	if slices.ContainsFunc(held.Nodes, func(h nodestatus.Holding) bool { return h.Life != "" || w.misses(h) }) {
		_, err := nodestatus.GetHoldings.Call(ctx, dir, id.Structure{15: 1}) // any ID takes a commit
		if errors.Is(err, nodestatus.ErrNotRunning) {
			return nil, err
		}
		w.HasCatalog = err == nil
	}
	return w, nil
}

// misses reports whether a node has not answered, and its directory is not at hand either.
func (w *Witness) misses(h nodestatus.Holding) bool {
	return h.Error != "" && !hasNode(w.reports, h.NodeID)
}

// Covers reports whether the witness's answers include the replicas of a peer.
func (w *Witness) Covers(p Peer) bool {
	return slices.ContainsFunc(w.surveyed, func(n nodestatus.Node) bool {
		return n.NodeID == p.NodeID || p.NodeID == "" && n.Gossip == p.Address
	})
}

// Outweighs reports whether a recovery may go on beside a peer that is not covered. The catalog alone
// can be recovered without the cluster key.
func (w *Witness) Outweighs(p Peer) bool { return w.catalogOnly && p.State == PeerUnidentified }

// Inform adds what the witness knows to the cases and the orphans.
func (w *Witness) Inform(ctx context.Context, cases []Case, orphans []Orphan) error {
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(askedAtOnce)
	ask := func(s id.Structure, learn func(Fact)) {
		asking.Go(func() error {
			f, err := w.ask(ctx, s)
			if err == nil {
				learn(f)
			}
			return err
		})
	}
	for i := range cases {
		c := &cases[i]
		c.Answers = c.Catalog && w.HasCatalog
		ask(c.Survivors[0].Group.key.Structure, c.Learn)
	}
	for i := range orphans {
		ask(orphans[i].Group.Structure, orphans[i].learn)
	}
	return asking.Wait()
}

// ask returns the live replicas of a structure, and its record if the catalog has a quorum.
func (w *Witness) ask(ctx context.Context, s id.Structure) (Fact, error) {
	f := Fact{Source: "the catalog", Now: w.HasCatalog}
	request := nodestatus.GetHoldings
	if !w.HasCatalog || s == catalog.ID {
		request = nodestatus.GetSurvey
	}
	h, err := request.Call(ctx, w.dir, s)
	if err != nil {
		return Fact{}, err
	}
	r := h.Record
	f.Record = catalog.Record{Structure: s, Incarnation: id.Incarnation{Birth: r.Birth, Recovery: r.Recovery}, Deleted: r.Deleted, Follows: r.Follows}
	for _, n := range h.Nodes {
		if !w.HasCatalog && w.misses(n) {
			return Fact{}, fmt.Errorf("node %s counts as alive but does not answer (%s); reconnect it, or stop it and retry when copycat status %s shows it as dead", n.NodeID, n.Error, w.dir)
		}
		if n.Runs && w.misses(n) {
			f.Unheard = append(f.Unheard, fmt.Sprintf("node %s (%s)", n.NodeID, n.Error))
		}
		if n.Life == "" {
			continue
		}
		life, err := id.ParseIncarnation(n.Life)
		if err != nil {
			return Fact{}, fmt.Errorf("node %s: %w", n.NodeID, err)
		}
		f.Uses = append(f.Uses, Use{NodeID: n.NodeID, Life: life})
	}
	return f, nil
}
