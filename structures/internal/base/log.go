package base

import (
	"log/slog"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/node"
)

// Logger returns the node's logger, with the structure's name, for errors that no call returns.
func (h *handle) Logger() *slog.Logger {
	log := slog.New(slog.DiscardHandler)
	if sub, ok := h.sub.(*copycat.Subscription); ok {
		log = node.Logger(sub)
	}
	return log.With(h.format.Kind.String(), h.name)
}
