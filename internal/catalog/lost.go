package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
)

// ErrHeld says that a structure is not given up, since a node has a replica of it.
var ErrHeld = errors.New("a node has a replica of the data structure")

// Holding is what one node says of its replica of a structure.
type Holding struct {
	Node id.Node
	Life id.Incarnation // of the replica that it uses, or that has stopped; zero: it has none
	Err  error          // it did not answer
}

// Holdings asks every node where the catalog or gossip places a structure whether
// it has a replica of it, all at once, and waits for their answers at most
// Config.CallTimeout. The record is as of now, by a commit; its zero: the structure
// was never born, or the catalog was rebuilt and has not heard of it yet.
func (s *Service) Holdings(ctx context.Context, structure id.Structure) (Record, []Holding, error) {
	rec, err := s.Record(ctx, structure)
	if err != nil {
		return rec, nil, err
	}
	nodes := rec.Nodes()
	for _, n := range s.cfg.Directory.Holders(structure) {
		if !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	return rec, s.HoldingsOn(ctx, structure, nodes), nil
}

// HoldingsOn asks nodes for their replicas of a structure, all at once, for Config.CallTimeout at most. It needs no quorum.
func (e *env) HoldingsOn(ctx context.Context, structure id.Structure, nodes []id.Node) []Holding {
	out := make([]Holding, len(nodes))
	ctx, cancel := e.tasks.Within(ctx, e.cfg.CallTimeout)
	defer cancel()
	e.atOnce(len(nodes), func(i int) {
		out[i].Node = nodes[i]
		out[i].Life, out[i].Err = e.cfg.Engine.Keeps(ctx, nodes[i], structure)
	})
	return out
}

// orUnrecorded takes the record of a structure that does not live by it, and returns a newer one if a node that
// gossip names has a later life. A catalog that was rebuilt may have lost its birth, and hears of it only from its
// leader: until then the record is made up here, and has no members.
func (cl *client) orUnrecorded(ctx context.Context, structure id.Structure, rec Record) (Record, error) {
	nodes := cl.cfg.Directory.Holders(structure)
	if len(nodes) == 0 {
		return rec, nil
	}
	var life id.Incarnation
	timeline, _ := cl.timeline()
	for _, h := range cl.HoldingsOn(ctx, structure, nodes) {
		if h.Err != nil {
			h.Life = cl.cfg.Directory.Incarnations(structure)[h.Node] // what it has said last
		}
		isAbandoned := Predates(h.Life, timeline) && rec.Abandons(h.Life, timeline, timeline) // by a promotion
		if life.Less(h.Life) && !isAbandoned {
			life = h.Life
		}
	}
	if life.Birth <= rec.Incarnation.Birth {
		return rec, nil
	}
	rec, err := cl.Record(ctx, structure) // it may just have been born
	if err != nil || life.Birth <= rec.Incarnation.Birth {
		return rec, err
	}
	return Record{Structure: structure, Incarnation: life}, nil
}

// GiveUpLost deletes a structure of which no replica is left, so that its ID is
// free again: DeleteStructure cannot, since nobody is left to commit the end. It
// is the decision of an operator, who knows that the nodes which do not answer are
// gone for good, and names the birth that was looked at. ErrHeld says that a node
// has a replica: what that holds can be rebuilt. A replica that turns up later is
// removed by its node, also if it leads by then. Doing it again changes nothing.
func (s *Service) GiveUpLost(ctx context.Context, structure id.Structure, birth uint64) error {
	rec, holdings, err := s.Holdings(ctx, structure)
	switch {
	case err != nil:
		return err
	case rec.Ends(birth):
		return nil
	case rec.Incarnation.Birth != birth:
		return fmt.Errorf("structure %s, born at %d: %w", structure, birth, ErrUnknown)
	}
	for _, h := range holdings {
		if h.Life.Birth == birth {
			return fmt.Errorf("structure %s: %w: node %s, of %s", structure, ErrHeld, h.Node, h.Life)
		}
	}
	s.log.Warn("giving up a structure, by an operator's order: no replica of it is left", "group", rec.Group().String())
	return s.Delete(ctx, structure, birth)
}
