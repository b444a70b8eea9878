package names

import (
	"log/slog"

	"github.com/copycat-replication/copycat/gossip"
)

// NameNodes sets the names by which the log calls nodes. The log has a copy, because gossip logs under its own locks.
func (r *Registry) NameNodes(nodes []gossip.Node) {
	named := make(map[string]string)
	for _, n := range nodes {
		if n.Name != "" {
			named[n.ID.String()] = n.Name
		}
	}
	r.nodes.Store(&named)
}

// NodeName returns the name that NameNodes was last given for a node, or "". It does not block.
func (r *Registry) NodeName(ulid string) string {
	if named := r.nodes.Load(); named != nil {
		return (*named)[ulid]
	}
	return ""
}

// withNodeNames adds the quoted name to each node's ID in a text.
func (r *Registry) withNodeNames(text string) string {
	if len(text) < idLength {
		return text
	}
	return addNames(text, r.NodeName)
}

// addNamed adds an attribute to a record, with the names of the nodes that it mentions.
func (r *Registry) addNamed(record *slog.Record, a slog.Attr) {
	switch value := a.Value.Any().(type) {
	case string:
		if name := r.NodeName(value); name != "" {
			record.AddAttrs(a, slog.String(a.Key+"_name", name))
			return
		}
		a = slog.String(a.Key, r.withNodeNames(value))
	case error:
		plain := a.Value.String()
		if text := r.withNodeNames(plain); text != plain {
			a = slog.Any(a.Key, &annotatedError{text, value})
		}
	}
	record.AddAttrs(a)
}
