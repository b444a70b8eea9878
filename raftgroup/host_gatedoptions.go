package raftgroup

import (
	"context"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// CheckCreation returns an *UpgradeError if a new structure's options need a feature that a live node lacks.
func (h *Host) CheckCreation(s id.Structure, opt api.Options) error {
	for _, gated := range grouplog.GatedOptions {
		if !gated.IsSet(opt) {
			continue
		}
		if len(h.env.Directory.Holders(s)) > 0 { // nothing will be created
			return nil
		}
		var nodes []id.Node
		for _, n := range h.env.Directory.Nodes() { // LiveNodes may be a tick old
			nodes = append(nodes, n.ID)
		}
		return h.requireLevel(s, nodes, gated.Level)
	}
	return nil
}

// alterGated keeps an option away from a leader that may be too old to understand it. Clearing such an option
// succeeds if it was not set.
func (h *Host) alterGated(ctx context.Context, s id.Structure, change api.OptionsChange, hints []id.Node) (api.Options, error) {
	var omitted [len(grouplog.GatedOptions)]error // why, for each option
	for i, gated := range grouplog.GatedOptions {
		if !gated.IsIn(change) {
			continue
		}
		switch blocked := h.requireLevel(s, h.env.Directory.Holders(s), gated.Level); {
		case blocked == nil:
		case gated.IsSet(change.Options):
			return api.Options{}, blocked
		default:
			change, omitted[i] = gated.Omit(change), blocked
		}
	}
	opt, err := h.alter(ctx, s, change, hints)
	for i, gated := range grouplog.GatedOptions {
		if omitted[i] != nil && gated.IsSet(opt) {
			return api.Options{}, omitted[i]
		}
	}
	return opt, err
}

// requireLevel returns an *UpgradeError that names the nodes which are known to be below a level, or nil.
func (h *Host) requireLevel(s id.Structure, nodes []id.Node, want grouplog.Level) error {
	var old []string
	for _, node := range nodes {
		if level, known := h.env.LevelOf(node); known && level < want {
			old = append(old, node.String())
		}
	}
	if len(old) > 0 {
		return &api.UpgradeError{Structure: s, Nodes: old}
	}
	return nil
}
