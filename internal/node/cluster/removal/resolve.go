package removal

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// namesakes are the nodes that have or had one name.
type namesakes struct {
	name     string
	down     []id.Node
	alive    []id.Node
	isSilent bool    // one of those that count as alive has not answered
	former   id.Node // the last one that has departed, if any
}

// Resolve returns the node that a removal by name or ID means. It checks only a name. Pass both results to Meaning.Check.
func (s *Service) Resolve(ctx context.Context, text string) (nodestatus.RemovalTarget, error) {
	if node, err := id.ParseNode(strings.TrimSpace(text)); err == nil {
		return nodestatus.RemovalTarget{Node: node}, nil
	}
	if text == "" { // it would match every node without a name
		return nodestatus.RemovalTarget{}, fmt.Errorf("%w: the name is empty", ErrUnknownNode)
	}
	survey, err := s.Survey(ctx)
	if err != nil { // Survey blames the end of any context on a shutdown
		return nodestatus.RemovalTarget{}, cmp.Or(context.Cause(ctx), err)
	}
	found := findNamesakes(text, s.Peers.Roster.LastFormer(text), clusterstatus.Merge(survey).Nodes, s.Peers.Expected())
	if len(found.down)+len(found.alive) == 0 && found.former.IsZero() {
		node, err := names.ResolveNode(text, s.Peers.Expected()) // it suggests the nearest name
		if err != nil {
			err = fmt.Errorf("%w: %w", ErrUnknownNode, err)
		}
		return nodestatus.RemovalTarget{Node: node}, err
	}
	return found.choose()
}

func findNamesakes(name string, former id.Node, surveyed []clusterstatus.Node, known []gossip.Node) namesakes {
	found := namesakes{name: name, former: former}
	for _, n := range surveyed {
		node, _ := id.ParseNode(n.ID) // it was printed from one
		switch {
		case n.Name != name:
		case n.IsDown():
			found.down = append(found.down, node)
		default:
			found.alive = append(found.alive, node)
			found.isSilent = found.isSilent || n.State == clusterstatus.Unreachable
		}
	}
	if len(found.down) > 0 {
		return found
	}
	// A survey omits some nodes that are down and have no replicas.
	for _, o := range known {
		if o.Name == name && !o.Alive && !o.Left {
			found.down = append(found.down, o.ID)
		}
	}
	return found
}

// choose prefers the node that is down to a former one, and never chooses a node that is alive. If the name has passed
// from a former node to one that runs, the caller may mean either: choose then returns the former node with a refusal.
func (n namesakes) choose() (target nodestatus.RemovalTarget, _ error) {
	hasFormer := !n.former.IsZero() && !slices.Contains(n.down, n.former)
	former := nodestatus.RemovalTarget{Node: n.former, IsFormer: true}
	switch {
	case len(n.down) > 1:
		return target, fmt.Errorf("%w %q: give one of the IDs %v", names.ErrAmbiguous, n.name, n.down)
	case len(n.down) == 1:
		target.Node = n.down[0]
		if hasFormer && len(n.alive) == 0 {
			target.Replaces = n.former
		}
		return target, nil
	case len(n.alive) > 1:
		return target, fmt.Errorf("%w %q, and for each of %v, %w; %s", names.ErrAmbiguous, n.name, n.alive, ErrNodeAlive, awaitDown)
	case len(n.alive) == 0:
		return former, nil
	case hasFormer && !n.isSilent: // a silent node may have failed just now, and be the one that the caller means
		return former, fmt.Errorf("%q: %w; %s. If you mean node %s, which had the name before and is gone, give that ID, or use -former or RemoveFormerNode",
			n.name, ErrNodeAlive, awaitDown, n.former)
	}
	// The error does not advise stopping the node, which may be the replacement.
	return target, fmt.Errorf("%q: %w, and no node of that name is down, so there is nothing to remove; %s", n.name, ErrNodeAlive, awaitDown)
}

// Meaning says which node a caller means by a name that several nodes have had.
type Meaning int

// The meanings.
const (
	// Confirmed is the node that is down, even if it is a replacement. An operator confirms that choice.
	Confirmed Meaning = iota
	// Present is the node that is down, unless it is a replacement: the call may be a repetition that coincides with
	// a restart of the replacement.
	Present
	// Former is Present, or else a former node, although its replacement runs.
	Former
)

// Check takes the results of Resolve, and returns nil if the target is the node that the caller means.
func (m Meaning) Check(name string, target nodestatus.RemovalTarget, refusal error) error {
	switch {
	case m == Former && target.IsFormer:
		return nil
	case m != Confirmed && !target.Replaces.IsZero():
		return fmt.Errorf("%w %q: give the ID of the former node, %s, or of its replacement, %s", names.ErrAmbiguous, name, target.Replaces, target.Node)
	}
	return refusal
}

const awaitDown = "if the node has just stopped, try again when copycat status shows it down"
