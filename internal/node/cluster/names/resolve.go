package names

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/text/suggest"
)

// listTimeout is how long Registry.Resolve waits for the catalog's quorum.
const listTimeout = 3 * time.Second

// ErrAmbiguous says that several nodes have one name.
var ErrAmbiguous = errors.New("several nodes have the name")

// UnknownError says that nothing has a name.
type UnknownError struct {
	What    string // "structure" or "node"
	Name    string
	Nearest string // empty if no name is known
}

// Error suggests the nearest name.
func (e *UnknownError) Error() string {
	text := fmt.Sprintf("no %s has the name or ID %.200q", e.What, e.Name)
	if e.Nearest != "" {
		text += fmt.Sprintf("; the nearest name is %q", e.Nearest)
	}
	return text
}

func unknown(what, name string, known []string) error {
	slices.Sort(known)
	nearest, _ := suggest.Nearest(name[:min(len(name), catalog.MaxName)], slices.DeleteFunc(known, func(k string) bool { return k == "" }))
	return &UnknownError{What: what, Name: name, Nearest: nearest}
}

// Structure is an ID with its label.
type Structure struct {
	ID id.Structure
	catalog.Label
}

// Parse reads a name, name:NAME, an ID or "catalog", without checking that the structure exists.
func Parse(text string) Structure {
	name, explicit := strings.CutPrefix(text, "name:")
	if text == "catalog" {
		return Structure{ID: catalog.ID}
	}
	if s, err := id.ParseStructure(text); err == nil && !explicit {
		return Structure{ID: s}
	}
	return Structure{id.NamedStructure(name), catalog.Label{Name: name}}
}

// Resolve is Parse among the known structures. An unknown name is an *UnknownError. An unknown ID
// passes, because it may be that of a deleted structure.
func Resolve(text string, known map[id.Structure]catalog.Label) (Structure, error) {
	parsed := Parse(text)
	if parsed.ID == catalog.ID {
		return parsed, nil
	}
	// Some names look like IDs, or begin with "name:".
	for _, s := range []Structure{parsed, {id.NamedStructure(text), catalog.Label{Name: text}}} {
		if label, ok := known[s.ID]; ok {
			return Structure{s.ID, label.Or(s.Label)}, nil
		}
	}
	if _, err := id.ParseStructure(text); err == nil {
		return parsed, nil
	}
	var all []string
	for _, label := range known {
		all = append(all, label.Name)
	}
	return Structure{}, unknown("structure", parsed.Name, all)
}

// Resolve finds a structure among those that this node knows, or else in the catalog. If the catalog does not answer,
// the error for an unknown name is also catalog.ErrCatalogUnavailable.
func (r *Registry) Resolve(ctx context.Context, text string) (Structure, error) {
	known := r.Known()
	if s, err := Resolve(text, known); err == nil && (s.Kind != "" || s.ID == catalog.ID) {
		return s, nil
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	records, listErr := r.catalog.List(ctx)
	for _, rec := range records {
		known[rec.Structure] = rec.Label.Or(known[rec.Structure])
	}
	s, err := Resolve(text, known)
	if err != nil && listErr != nil {
		err = fmt.Errorf("%w; among the names that this node knows, %w", catalog.ErrCatalogUnavailable, err)
	}
	return s, err
}

// ResolveNode reads a node's name or ID. The errors are *UnknownError and ErrAmbiguous. An unknown ID passes.
func ResolveNode(text string, nodes []gossip.Node) (id.Node, error) {
	parsed, parseErr := id.ParseNode(strings.TrimSpace(text))
	var all []string
	var found []id.Node
	for _, n := range nodes {
		if parseErr == nil && n.ID == parsed {
			return parsed, nil
		}
		if gone := n.Left && !n.Alive; !gone && n.Name != "" {
			if all = append(all, n.Name); n.Name == text {
				found = append(found, n.ID)
			}
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return id.Node{}, fmt.Errorf("%w %q: give one of the IDs %v", ErrAmbiguous, text, found)
	case parseErr == nil:
		return parsed, nil
	}
	return id.Node{}, unknown("node", text, all)
}
