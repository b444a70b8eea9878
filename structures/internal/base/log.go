package base

import (
	"log/slog"

	"github.com/copycat-replication/copycat/internal/node"
)

// Logger returns the node's logger, with the structure's name, for errors that no call returns.
func (h *handle) Logger() *slog.Logger {
	return node.Logger(h.node).With(h.format.Kind.String(), h.name)
}
