package clusterstatus

import (
	"cmp"
	"slices"
	"strings"

	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/sys/boolean"
)

const (
	// maxPerKind bounds the conditions of one kind and severity that a node reports singly.
	maxPerKind = 3
	// maxCause bounds the bytes of a condition's cause.
	maxCause = 1024
)

// Condition is a health condition of one node.
type Condition struct {
	condition.Condition
	Node string `json:"node"`
	More int    `json:"more,omitempty"` // further conditions of this kind and severity on the node
}

// Condense bounds a node's conditions in number and size.
func Condense(node string, all []condition.Condition) (out []Condition) {
	kept := make(map[condition.Condition][]int)
	for _, c := range all {
		class := condition.Condition{Kind: c.Kind, Severity: c.Severity}
		if same := kept[class]; len(same) == maxPerKind {
			out[same[maxPerKind-1]].More++
			continue
		}
		if len(c.Cause) > maxCause {
			c.Cause = strings.ToValidUTF8(c.Cause[:maxCause], "") + "…"
		}
		kept[class] = append(kept[class], len(out))
		out = append(out, Condition{Condition: c, Node: node})
	}
	return out
}

// conditions orders the nodes' conditions: critical ones first, and causes before their consequences.
func (m *merger) conditions() []Condition {
	all := []Condition{}
	for _, r := range m.reports {
		all = append(all, r.Conditions...)
	}
	// A report may blame the firewall for a peer that has just stopped.
	all = slices.DeleteFunc(all, func(c Condition) bool {
		return c.Kind == condition.PeerUnreachable && m.nodes[c.Peer] != nil && m.nodes[c.Peer].IsDown()
	})
	slices.SortStableFunc(all, func(a, b Condition) int {
		return cmp.Or(boolean.Compare(b.critical(), a.critical()), a.Kind.Rank()-b.Kind.Rank(), cmp.Compare(a.Kind, b.Kind))
	})
	return all
}

func (c Condition) critical() bool { return c.Severity == condition.Critical }
