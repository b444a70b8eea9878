package node

import (
	"slices"
	"sync"

	"github.com/copycat-replication/copycat/internal/node/config/nodeconfig"
)

// configWarnings holds the doubtful settings that a node was started with.
type configWarnings struct {
	mu   sync.Mutex
	list []nodeconfig.Warning
}

// WarnOfConfig has the node report a doubtful setting until it stops.
func (n *Node) WarnOfConfig(warnings ...nodeconfig.Warning) {
	w := &n.configWarnings
	w.mu.Lock()
	defer w.mu.Unlock()
	w.list = slices.Concat(w.list, warnings)
}

func (w *configWarnings) all() []nodeconfig.Warning {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.list
}
