package base

import (
	"context"

	"github.com/copycat-replication/copycat"
)

// Session waits for a live session, whose keep-alives then run until a matching call of ReleaseSession.
// Only until then does its Done channel close in time. After an error there is nothing to release.
func (h *handle) Session(ctx context.Context) (*copycat.Session, error) {
	h.sessionUsers.Add(1)
	s, err := h.sub.Session(ctx)
	if err != nil {
		h.ReleaseSession()
	}
	return s, err
}

// ReleaseSession says that a result of Session is not relied on any more. The session stays open.
func (h *handle) ReleaseSession() { h.sessionUsers.Add(-1) }

// ReliesOnSession tells the engine whether the session needs keep-alives. Without them, it still expires
// when this node has been silent for its TTL.
func (r *Replica) ReliesOnSession() bool { return r.sessionUsers.Load() > 0 }
