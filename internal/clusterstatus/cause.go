package clusterstatus

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// maxNamedNodes bounds the nodes that a Cause lists.
const maxNamedNodes = 5

// Cause is a fault that no node can report about itself, and from which conditions on other nodes follow.
type Cause struct {
	Text   string `json:"text"`
	Remedy string `json:"remedy"`
}

// downNodes returns the Cause for the voting nodes that are down, or nil.
func downNodes(nodes []Node, totals Totals) *Cause {
	var down []string
	for _, n := range nodes {
		if n.State == Unreachable && n.down {
			unique := !slices.ContainsFunc(nodes, func(o Node) bool { return o.Name == n.Name && o.ID != n.ID })
			if !unique {
				n.Name = ""
			}
			down = append(down, cmp.Or(n.Name, n.ID))
		}
	}
	if len(down) == 0 {
		return nil
	}
	c := &Cause{Text: "Node " + down[0] + " is stopped or cut off.", Remedy: "Start or reconnect it."}
	if len(down) > 1 {
		list := strings.Join(down[:min(len(down), maxNamedNodes)], ", ")
		if len(down) > maxNamedNodes {
			list += ", …"
		}
		c.Text, c.Remedy = fmt.Sprintf("%d nodes are stopped or cut off: %s.", len(down), list), "Start or reconnect them."
	}
	if totals.Unavailable > 0 {
		c.Remedy += " Only if their disks are lost, see copycat recover -h."
	} else {
		c.Remedy += " For a node that is permanently gone, run copycat remove-node."
	}
	return c
}
