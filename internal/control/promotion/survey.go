package promotion

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/node/cluster/timeline"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
)

// surveyTime bounds a survey of one node, which first finishes the orders that it has.
const surveyTime = 30 * time.Second

// census is the outcome of one survey.
type census struct {
	answers map[id.Node]answer
	nodes   []gossip.Node    // that have answered, in the order in which their copies are preferred
	history timeline.History // of the latest timeline that one of them is in
}

// look surveys the nodes and judges every structure, the catalog first. It adds the result to the report.
func (r *run) look(ctx context.Context, req request) ([]verdict, error) {
	if err := r.takeCensus(ctx, req); err != nil {
		return nil, err
	}
	return r.plan()
}

// takeCensus sends a survey to all nodes. Without a ballot, it also picks one that is higher than any that they have seen.
func (r *run) takeCensus(ctx context.Context, req request) error {
	c := census{answers: map[id.Node]answer{}}
	for i, a := range rpc.AskAll(ctx, surveyTime, r.nodes, func(ctx context.Context, o gossip.Node) answer { return r.call(ctx, o.ID, req) }) {
		o := r.nodes[i]
		switch {
		case a.err != nil && o.NonVoting: // a client may exit at any time
			continue
		case a.err != nil:
			return fmt.Errorf("survey node %s: %w", o.ID, a.err)
		case req.Ballot == ballot{}:
			r.ballot = ballot{Number: max(r.ballot.Number, a.Promised.Number+1), Node: r.Peers.Self}
		}
		c.answers[o.ID] = a
		c.nodes = append(c.nodes, o)
		if a.Timeline.History.Last() > c.history.Last() {
			c.history = a.Timeline.History
		}
	}
	r.census, r.nodes = c, c.nodes
	return nil
}

// plan judges every structure by the last census.
func (r *run) plan() ([]verdict, error) {
	copies := map[id.Structure][]operator.Running{}
	for _, o := range r.census.nodes {
		for _, c := range r.census.answers[o.ID].Copies {
			copies[c.Group.Structure] = append(copies[c.Group.Structure], operator.Running{Copy: c, Node: o.ID})
		}
	}
	plan := []verdict{r.decide(catalog.Record{Structure: catalog.ID}, copies[catalog.ID], false)}
	records := catalog.NewMachine()
	for _, c := range plan[0].usable {
		m := catalog.NewMachine()
		if err := m.Restore(r.census.answers[c.Node].Catalog); err != nil {
			return nil, fmt.Errorf("the catalog on node %s: %w", c.Node, err)
		}
		if m.Index() > records.Index() {
			records = m
		}
	}
	for _, record := range records.Living() {
		if copies[record.Structure] == nil {
			copies[record.Structure] = []operator.Running{}
		}
	}
	canJudge := plan[0].current != nil && !plan[0].isOutdated() && records.Index() > 0
	for s, of := range copies {
		if s != catalog.ID {
			record, _ := records.Record(s)
			record.Structure = s
			plan = append(plan, r.decide(record, of, canJudge))
		}
	}
	return plan, nil
}

// decide judges one structure. canJudge says that the record is from the catalog of the latest timeline.
func (r *run) decide(record catalog.Record, copies []operator.Running, canJudge bool) verdict {
	e := r.census.gather(record, copies, slices.Collect(maps.Values(r.Peers.Incarnations(record.Structure))), canJudge)
	e.promotion = r.promotion
	e.uncopied = r.census.neverCopied(record, len(r.silent) > 0, r.Peers.Far)
	v := judge(e, r.Peers.DataCenter, r.Force)
	r.note(v)
	return v
}

// gather sorts a structure's copies, and the incarnations that gossip tells of, by the latest timeline.
func (c census) gather(record catalog.Record, copies []operator.Running, rumors []id.Incarnation, canJudge bool) evidence {
	latest := c.history.Last()
	e := evidence{structure: record.Structure, record: record}
	for _, held := range copies {
		// A node that has missed the last promotion is judged first, as it would be on its return.
		from := c.answers[held.Node].Timeline
		isBehind := from.History.Last() < latest && from.Joined != latest
		unrecordedHomebound := isHomebound(held.Options) && !record.Lives()
		isJudged := canJudge && isBehind && !unrecordedHomebound
		if isJudged && record.Abandons(held.Group.Incarnation, from.History.Last(), latest) {
			e.abandoned = append(e.abandoned, held)
		} else {
			e.copies = append(e.copies, held)
		}
	}
	for _, rumor := range rumors {
		// The catalog names all that earlier timelines have left, so their other rebuilds are abandoned.
		if rumor.Recovery < catalog.FirstTimeline || rumor.Recovery >= latest {
			e.rumored = append(e.rumored, rumor)
		}
	}
	if record.Structure == catalog.ID {
		e.rumored = append(e.rumored, id.Incarnation{Birth: catalog.Incarnation.Birth, Recovery: latest})
	}
	return e
}

// neverCopied reports whether the surveyed nodes prove that their site has never had any of a structure's log.
func (c census) neverCopied(record catalog.Record, someAreSilent bool, isElsewhere func(id.Node) bool) bool {
	if someAreSilent || !record.Lives() || record.Incarnation.Recovery != 0 || shardset.MayBeRestored(record) {
		return false
	}
	beganElsewhere := true
	for replica, node := range record.Members {
		beganElsewhere = beganElsewhere && isElsewhere(node)
		a := c.answers[node]
		wasReplaced := record.Hint != nil && record.Hint[replica] != node
		isDeferred := record.DefersTo(node) && a.Claims.IsOpen(record.Incarnation.Birth)
		awaitsStart := isDeferred || slices.Contains(a.Prepared, record.Token)
		if a.Timeline.Known && !wasReplaced && awaitsStart {
			return true // this first voter has never started
		}
	}
	// Its voters have never changed, so a copy here would be a learner on a node that was here at its creation.
	wasHere := func(o gossip.Node) bool {
		since := c.answers[o.ID].PairedSince
		return o.NonVoting || (since != 0 && since < record.Incarnation.Birth)
	}
	return beganElsewhere && record.Hint == nil && !slices.ContainsFunc(c.nodes, func(o gossip.Node) bool { return !wasHere(o) })
}

// highestNumber returns the highest timeline or recovery number that a census or its plan knows of.
func (c census) highestNumber(plan []verdict) (number uint32) {
	for _, a := range c.answers {
		number = max(number, a.Timeline.Highest)
	}
	for _, v := range plan {
		number = max(number, v.beyond)
	}
	return number
}

// continued returns the promotion that has rebuilt the catalog, if a surveyed process would merely continue it.
func (c census) continued(catalogCopy id.Incarnation) (timeline.Promotion, timeline.History) {
	for _, a := range c.answers {
		p := a.Timeline.Continues
		history := a.Timeline.History
		if history.Last() < p.Number {
			history = c.history.Then(p.Number)
		}
		isLatest := p.Number >= c.history.Last() && catalogCopy.Recovery >= p.Number
		if p.Number != 0 && isLatest {
			return p, history
		}
	}
	return timeline.Promotion{}, nil
}

// knowsLater reports whether a surveyed node knows of a later promotion.
func (c census) knowsLater(number uint32) bool { return c.highestNumber(nil) > number }
