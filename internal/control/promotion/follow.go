package promotion

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/cluster/timeline"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
)

// maxForkNames bounds the structures that the record of a fork names.
const maxForkNames = 16

var errPromoting = errors.New("the promotion is still running")

// listRequest asks for the incarnations that a timeline's catalog names.
type listRequest struct {
	Homebound []homebound
}

// listing is the answer to a listRequest.
type listing struct {
	History timeline.History
	Named   []id.Group // with the catalog itself, if its incarnation is known
}

// follow has the catalog of a peer's timeline judge this node's replicas, and then enters that timeline. It sets
// aside every replica that the catalog does not name. After a crash, the node hears of the timeline again and repeats that.
func (s *Service) follow(ctx context.Context, peer id.Node, told timeline.History) error {
	if len(s.startedGroups()) == 0 || s.holdsCatalogOf(told.Last()) {
		return s.Timelines.Enter(told, nil)
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTime)
	defer cancel()
	var req listRequest
	for g := range s.Host.Statuses() {
		isOurs := isHomebound(g.Options) && g.Options.Placement().Allows(s.Peers.DataCenter)
		isRunning := len(g.Voters) > 0 && !g.Deleted
		if g.Group.Structure != catalog.ID && isOurs && isRunning {
			req.Homebound = append(req.Homebound, homebound{g.Group, g.Applied, g.Voters, g.Options})
		}
	}
	a := s.ask(ctx, peer, question{List: &req})
	l := a.Listing
	if l == nil {
		return fmt.Errorf("list the catalog through node %s: %w", peer, a.err)
	}
	outranked := s.Timelines.Promoting() && l.History.Last() < s.Timelines.Highest()
	if l.History.Last() <= s.Timelines.Current() || outranked {
		return nil
	}
	if err := s.reportDeletions(ctx, peer, l); err != nil {
		return fmt.Errorf("report deletions to node %s: %w", peer, err)
	}
	abandoned, fork := s.compareWith(l)
	if err := each(ctx, abandoned, s.supersede); err != nil {
		return err
	}
	if err := s.Timelines.Enter(l.History, fork); err != nil {
		return err
	}
	if len(abandoned) > 0 {
		s.Log.Warn("this node has followed a promotion, and has set aside the replicas of the abandoned history", "timeline", l.History.Last(), "replicas", len(abandoned))
	}
	return nil
}

// holdsCatalogOf reports whether this node has joined a timeline that its node.json, written by release 0.5 or older,
// does not record. It must not wait for a listing, because the catalog's quorum may need it.
func (s *Service) holdsCatalogOf(number uint32) bool {
	g, here := s.Host.Group(catalog.ID)
	return here && s.Timelines.Current() == 0 && g.Key().Incarnation.Recovery >= number
}

// startedGroups lists the replicas here whose creation is decided.
func (s *Service) startedGroups() (groups []id.Group) {
	for g := range s.Host.Statuses() {
		if g.Group.Incarnation.Birth != 0 {
			groups = append(groups, g.Group)
		}
	}
	return groups
}

// compareWith returns the replicas that a listing abandons, and the fork if this node's own timeline is abandoned too.
func (s *Service) compareWith(l *listing) (abandoned []supersedeOrder, fork *datadir.Fork) {
	named := make(map[id.Structure]id.Incarnation, len(l.Named))
	for _, g := range l.Named {
		named[g.Structure] = g.Incarnation
	}
	from, to := s.Timelines.Current(), l.History.Last()
	if l.History.Abandons(from) {
		fork = &datadir.Fork{Abandoned: from}
	}
	for _, g := range s.startedGroups() {
		record := catalog.Record{Incarnation: named[g.Structure]}
		if !record.Abandons(g.Incarnation, from, to) {
			continue
		}
		abandoned = append(abandoned, supersedeOrder{Group: g, By: record.Incarnation})
		// The winning site has kept this group as it was, so its tokens have not jumped past those of the fork.
		hasLowerTokens := record.Incarnation.Birth == g.Incarnation.Birth && record.Incarnation.Less(g.Incarnation)
		if fork != nil && hasLowerTokens {
			if fork.Kept++; len(fork.Names) < maxForkNames {
				fork.Names = append(fork.Names, g.Structure.String())
			}
		}
	}
	return abandoned, fork
}

// supersede sets a replica aside. One that has stopped cannot record that. It takes no part in its group either,
// and the catalog's sweeper judges it when it runs again.
func (s *Service) supersede(ctx context.Context, o supersedeOrder) error {
	if !o.Group.Incarnation.Less(o.By) {
		o.By = id.Incarnation{}
	}
	err := s.Host.Supersede(ctx, o.Group, o.By)
	if g, here := s.Host.Group(o.Group.Structure); err != nil && here && g.Status().Failed {
		return nil
	}
	return err
}

// list answers a listRequest, behind a barrier of the catalog.
func (s *Service) list(ctx context.Context, req *listRequest) (*listing, error) {
	if s.Timelines.Promoting() {
		return nil, errPromoting
	}
	l := &listing{History: s.Timelines.History()}
	if err := each(ctx, req.Homebound, s.register); err != nil {
		return nil, err
	}
	records, err := s.Catalog.List(ctx)
	if err != nil {
		return nil, err
	}
	rebuilt := s.Peers.Rebuilt()
	for _, r := range records {
		// An interrupted promotion may have rebuilt a group that it has not recorded yet.
		later := rebuilt[r.Structure]
		if later.Birth == r.Incarnation.Birth && later.Recovery == l.History.Last() && r.Incarnation.Less(later) {
			r.Incarnation = later
		}
		l.Named = append(l.Named, r.Group())
	}
	own := id.Group{Structure: catalog.ID, Incarnation: id.Incarnation{Birth: catalog.Incarnation.Birth, Recovery: l.History.Last()}}
	if g, here := s.Host.Group(catalog.ID); here && own.Incarnation.Less(g.Key().Incarnation) {
		own = g.Key() // it was recovered since
	}
	l.Named = append(l.Named, own)
	if s.Timelines.Promoting() || s.Timelines.Current() != l.History.Last() {
		return nil, errPromoting
	}
	return l, nil
}

// question is the request of rpc.MethodIncarnations.
type question struct {
	Timeline uint32
	Starting bool         `json:",omitempty"` // asks for Held, Quorum and Informed
	List     *listRequest `json:",omitempty"`
	Deleted  *deletions   `json:",omitempty"`
}

// incarnations is its answer.
type incarnations struct {
	History    timeline.History
	Listing    *listing   `json:",omitempty"`
	Held       []id.Group // its replicas that a recovery, or a promotion without a timeline, may have rebuilt
	Quorum     bool       // it has started, and its catalog has a quorum
	Informed   bool       // see Service.hasEvidence; release 0.14 takes an answer without this field for evidence
	TakingOver bool       // more groups are about to be rebuilt

	err error
}

// ask also tells both nodes each other's timeline.
func (s *Service) ask(ctx context.Context, peer id.Node, q question) incarnations {
	q.Timeline = s.Timelines.Current()
	a, err := rpc.CallJSON[incarnations](ctx, s.Transport, peer, rpc.MethodIncarnations, q)
	a.err = err
	s.Timelines.Hear(peer, a.History.Last())
	return a
}

// ServeIncarnations answers a call of rpc.MethodIncarnations.
func (s *Service) ServeIncarnations(ctx context.Context, from id.Node, request []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	s.Timelines.Hear(from, q.Timeline)
	s.noteCaller(from)
	a := incarnations{History: s.Timelines.History(), TakingOver: s.takingOver.Load() || s.Timelines.Promoting()}
	if d := q.Deleted; d != nil {
		if err := each(ctx, d.Groups, func(ctx context.Context, g id.Group) error { return s.unregister(ctx, d.Site, g) }); err != nil {
			return nil, err
		}
	}
	if q.List != nil {
		var err error
		if a.Listing, err = s.list(ctx, q.List); err != nil {
			return nil, err
		}
	}
	if q.Starting {
		a.Held, a.Quorum, a.Informed = s.rebuiltHere(), s.hasQuorum(ctx), s.hasEvidence()
	}
	return json.Marshal(a)
}
