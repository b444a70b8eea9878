package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/placement"
	"github.com/copycat-replication/copycat/internal/text/suggest"
)

// checkDataCenters refuses an alteration that names a data center without a node, or allows none with a voting node.
// Nodes that are down count. The library accepts any name, since its nodes may join later.
func checkDataCenters(ctx context.Context, t *task, a nodestatus.Alteration) error {
	var pinned, preferred, listed []string
	if a.Pinned != nil {
		pinned = *a.Pinned
	}
	if a.Preferred != nil && *a.Preferred != "" {
		preferred = []string{*a.Preferred}
	}
	if a.VoterDataCenters != nil {
		listed = *a.VoterDataCenters
	}
	if len(pinned)+len(preferred)+len(listed) == 0 {
		return nil
	}
	status, err := t.status(ctx)
	if err != nil {
		return err
	}
	var known []string
	voting := make(map[string]bool)
	for _, n := range status.Nodes {
		if key := placement.DataCenterKey(n.DataCenter); !n.Leaving {
			known, voting[key] = append(known, n.DataCenter), voting[key] || !n.NonVoting
		}
	}
	const way = "nothing was changed; -allow-unknown accepts a data center whose nodes join later"
	for _, name := range slices.Concat(pinned, preferred, listed) {
		if _, ok := voting[placement.DataCenterKey(name)]; !ok {
			nearest, _ := suggest.Nearest(name, known)
			return fmt.Errorf("no node is in data center %.80q, and the nearest is %q: %s", name, nearest, way)
		}
	}
	// One of the pinned data centers needs a voting node, and so does each listed one.
	for _, names := range slices.AppendSeq([][]string{pinned, preferred}, slices.Chunk(listed, 1)) {
		if len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return voting[placement.DataCenterKey(name)] }) {
			return fmt.Errorf("no voting node is in %q: %s", names, way)
		}
	}
	return nil
}
