package main

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/cmd/copycat/internal/statustext"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// listed is one structure in the output of ls.
type listed struct {
	ID         string                       `json:"id"`
	Name       string                       `json:"name"`
	Kind       string                       `json:"kind"`
	Bytes      int64                        `json:"bytes"`
	Level      *uint32                      `json:"feature_level,omitempty"`
	Leader     string                       `json:"leader"`
	LeaderName string                       `json:"leader_name"`
	Health     clusterstatus.StructureState `json:"health"`
	Keys       []uint32                     `json:"keys,omitempty"`
	Unknown    bool                         `json:"keys_unknown,omitempty"`
	Shards     []listed                     `json:"shards,omitempty"`

	leaderLabel string
}

// listStructures lists the structures of a cluster.
func listStructures(ctx context.Context, t *task) error {
	t.flags.BoolVar(&t.json, "json", false, "print JSON")
	withIDs := t.flags.Bool("ids", false, "also show the IDs")
	if err := t.parseDir("[FLAGS] DIR", "Lists the cluster's structures with name, kind, size, leader, health, feature level and keys, and shards under their store.\n"+
		"The size is that of one replica's snapshot and the log after it. It needs no quorum."); err != nil {
		return err
	}
	t.timeout = 30 * time.Second
	c, err := request(ctx, t, nodestatus.GetCluster, struct{}{})
	if err != nil {
		return err
	}
	return display.Show(t.out, t.json, listing(c), func(out *display.Printer, all []listed) { printListing(out, all, c.Keys, *withIDs) })
}

// printListing has a column for the keys only if the cluster needs some, or may.
func printListing(out *display.Printer, all []listed, needed *clusterstatus.Keys, withIDs bool) {
	needed = cmp.Or(needed, new(clusterstatus.Keys))
	withKeys := needed.String() != ""
	row := func(id, keys string, cells ...any) {
		if withKeys {
			cells = append(cells, keys)
		}
		if withIDs {
			cells = append(cells, id)
		}
		out.Row(cells...)
	}
	row("ID", "KEYS", "NAME", "KIND", "SIZE", "LEADER", "HEALTH", "LEVEL")
	for _, s := range all {
		for _, l := range append([]listed{s}, s.Shards...) {
			name, size := nameOrID(l.ID, l.Name), "-"
			if l.ID != s.ID {
				name = "  " + name
			}
			if l.Bytes > 0 {
				size = humanize.IBytes(uint64(l.Bytes))
			}
			row(l.ID, statustext.KeysCell(l.Keys, l.Unknown), name, cmp.Or(l.Kind, "-"), size, l.leaderLabel, l.Health, display.Number(l.Level))
		}
	}
	statustext.PrintKeys(out, *needed)
}

// listing returns the structures by name, without the catalog. A store's size and health include its shards.
func listing(c clusterstatus.Cluster) []listed {
	all, names := []listed{}, clusterstatus.UniqueNames(c.Nodes)
	given := map[string]bool{} // JSON has only the names that operators have given
	for _, n := range c.Nodes {
		given[n.Name] = true
	}
	for _, s := range c.Structures {
		l := listed{ID: s.ID, Name: s.Name, Kind: s.Kind, Bytes: s.Whole().Bytes, Leader: s.Leader, Health: s.Whole().State}
		l.leaderLabel = names.Of(s.Leader)
		if given[names[s.Leader]] {
			l.LeaderName = names[s.Leader]
		}
		l.Keys, l.Unknown, l.Level = s.Keys, s.KeysUnknown, s.Level
		if last := len(all) - 1; last >= 0 && all[last].ID == s.Parent {
			all[last].Shards = append(all[last].Shards, l)
		} else if !s.Catalog {
			all = append(all, l)
		}
	}
	slices.SortFunc(all, func(a, b listed) int { return cmp.Compare(cmp.Or(a.Name, "\xff"+a.ID), cmp.Or(b.Name, "\xff"+b.ID)) })
	return all
}
