package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/raftgroup"
)

// ShelfSelection says which superseded replicas to back up. The zero value takes the newest of each structure.
type ShelfSelection struct {
	Structures []id.Structure `json:"structures"` // a sharded store includes its shards
	Exclude    []id.Structure `json:"exclude"`
	// Locals are log numbers. Each replaces the newest replica of its structure, and may be of a quarantined one.
	Locals          []uint64 `json:"locals"`
	Names           []string `json:"names"`
	AllowIncomplete bool     `json:"allow_incomplete"`
}

// ShelfPlan is the result of a ShelfSelection.
type ShelfPlan struct {
	Locals  []uint64 `json:"locals"`   // for Shelf.Write
	LeftOut []string `json:"left_out"` // each with its reason
}

// spreadStore explains why a node has only a part of a sharded store.
const spreadStore = "a sharded store can be backed up only from a node that keeps all its groups; -allow-incomplete takes those that are here"

// planner collects a ShelfPlan.
type planner struct {
	ShelfSelection
	plan     ShelfPlan
	replicas map[id.Structure]shelved // the chosen one of each structure
	others   map[id.Structure][]shelved
	refused  []string // the reasons that concern a structure which was selected by name
}

// Plan chooses the replicas for a backup. It leaves out those that could not be restored, and fails if one of these was
// selected by name, or if none remains.
func (s Shelf) Plan(ctx context.Context, selection ShelfSelection) (ShelfPlan, error) {
	p := &planner{ShelfSelection: selection}
	order, err := p.choose(s.list())
	if err != nil {
		return ShelfPlan{}, err
	}
	var groups []*shardset.Group
	for _, structure := range order {
		g, err := s.scan(ctx, p.replicas[structure])
		switch {
		case ctx.Err() != nil:
			return ShelfPlan{}, ctx.Err()
		case err == nil:
			groups = append(groups, g)
		case p.wants(structure):
			p.leaveOut(structure, err.Error())
		}
	}
	p.addAll(groups)
	switch {
	case len(p.refused) > 0:
		return ShelfPlan{}, refusal("%s", strings.Join(p.refused, "; "))
	case len(p.plan.Locals) > 0:
		return p.plan, nil
	case len(p.plan.LeftOut) > 0:
		return ShelfPlan{}, refusal("no superseded replica can be backed up: %s", strings.Join(p.plan.LeftOut, "; "))
	}
	return ShelfPlan{}, refusal("the node keeps no superseded replica to back up")
}

// choose picks one replica of each structure, and returns the structures in a stable order.
func (p *planner) choose(all []shelved) (order []id.Structure, _ error) {
	named, err := byLogNumber(all, p.Locals)
	if err != nil {
		return nil, err
	}
	superseded := slices.DeleteFunc(slices.Clone(all), func(r shelved) bool { return r.quarantined })
	p.replicas = make(map[id.Structure]shelved)
	for _, r := range slices.Concat(superseded, named) {
		if _, seen := p.replicas[r.group.Structure]; !seen {
			order = append(order, r.group.Structure)
		}
		p.replicas[r.group.Structure] = r
		if r.label.Name != "" {
			p.Names = append(p.Names, r.label.Name)
		}
	}
	p.others = make(map[id.Structure][]shelved)
	for _, r := range superseded {
		if s := r.group.Structure; p.replicas[s].local != r.local {
			p.others[s] = append(p.others[s], r)
		}
	}
	for _, s := range p.Structures {
		if _, kept := p.replicas[s]; !kept {
			return nil, refusal("the node keeps no superseded replica of %q; copycat inspect lists those that it has", cmp.Or(shardset.NameOf(s, p.Names), s.String()))
		}
	}
	return order, nil
}

func (s Shelf) scan(ctx context.Context, r shelved) (*shardset.Group, error) {
	x, err := raftgroup.ExportStored(ctx, s.log, s.snapshots, r.local)
	if err != nil {
		return nil, err
	}
	g, err := shardset.Scan(x, r.group.Structure, shardset.DepthAll)
	return g, errors.Join(err, x.Close())
}

// addAll adds each store with its shards, and then the other structures.
func (p *planner) addAll(groups []*shardset.Group) {
	inStore := make(map[id.Structure]bool)
	for _, store := range shardset.Resolve(groups, p.Names) {
		parts := []id.Structure{store.ID}
		for _, shard := range store.Shards {
			if shard != nil {
				parts = append(parts, shard.ID)
			}
		}
		if p.AllowIncomplete && len(p.Structures) > 0 {
			continue // the selection is of single groups
		}
		for _, part := range parts {
			inStore[part] = true
		}
		p.addStore(store, parts)
	}
	for _, g := range groups {
		switch {
		case inStore[g.ID] && g.Kind == shardset.KindShard && slices.Contains(p.Structures, g.ID):
			p.leaveOut(g.ID, "it is one shard of a sharded store: select the store")
		case inStore[g.ID] || !p.wants(g.ID):
		case g.Kind == shardset.KindShard && !p.AllowIncomplete:
			p.leaveOut(g.ID, "it is a shard whose shard map is not here: "+spreadStore)
		default:
			p.add(g.ID)
		}
	}
}

func (p *planner) addStore(store *shardset.Store, parts []id.Structure) {
	if !p.wants(store.ID) {
		return
	}
	if err := cmp.Or(store.Identified(), store.Check()); err != nil && !p.AllowIncomplete {
		p.leaveOut(store.ID, fmt.Sprintf("%v: %s", err, spreadStore))
		return
	}
	for _, part := range parts {
		p.add(part)
	}
}

func (p *planner) wants(s id.Structure) bool {
	selected := len(p.Structures) == 0 || slices.Contains(p.Structures, s)
	return selected && !slices.Contains(p.Exclude, s)
}

func (p *planner) add(s id.Structure) {
	chosen := p.replicas[s]
	p.plan.Locals = append(p.plan.Locals, chosen.local)
	for _, other := range p.others[s] {
		p.plan.LeftOut = append(p.plan.LeftOut, fmt.Sprintf("%s: the backup has %s instead; -log-number %d selects this one", other, chosen, other.local))
	}
}

func (p *planner) leaveOut(s id.Structure, why string) {
	text := fmt.Sprintf("%s: %s", p.replicas[s], why)
	for _, other := range p.others[s] {
		text += fmt.Sprintf("; -log-number %d selects %s", other.local, other)
	}
	if slices.Contains(p.Structures, s) || slices.Contains(p.Locals, p.replicas[s].local) {
		p.refused = append(p.refused, text)
	}
	p.plan.LeftOut = append(p.plan.LeftOut, text)
}
