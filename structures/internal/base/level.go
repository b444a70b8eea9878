package base

import (
	"cmp"
	"context"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/fault/cause"
	"github.com/copycat-replication/copycat/internal/node"
)

const (
	// raiseWait is how long an automatic raise may delay a write. A member that is down can hold it up for longer.
	raiseWait = 2 * time.Second
	// raisePause follows an automatic raise that has failed, so that few writes pay for it.
	raisePause = 10 * time.Second
)

// Require raises the structure's feature level to that of a format version.
func (h *handle) Require(ctx context.Context, version byte) error {
	return h.RequireFor(ctx, version, "a call or an option of the structure")
}

// RequireFor is Require with the name of the feature, for the log.
func (h *handle) RequireFor(ctx context.Context, version byte, feature string) error {
	if h.required.Load() >= uint32(version) {
		return nil
	}
	if err := h.sub.RequireFeatureLevel(cause.With(ctx, feature), uint32(version)); err != nil {
		return cmp.Or(h.Err(), err)
	}
	h.required.Store(uint32(version))
	return nil
}

// Upgraded reports whether a format version would neither lock out a running node nor end the rollback of an open
// upgrade. Behaviour that the caller has not asked for must wait for that.
func (h *handle) Upgraded(version byte) bool {
	if !node.PassesGate(h.node, copycat.NamedID(h.name), uint32(version)) {
		return false
	}
	return h.sub.AvailableFeatureLevel() >= uint32(version)
}

// TryUpgrade raises the structure to a format version once Upgraded allows it, and reports whether the structure has
// that version. A write that prefers newer behaviour calls it first, and otherwise goes on in the old way.
func (h *handle) TryUpgrade(ctx context.Context, version byte, feature string) bool {
	if h.required.Load() >= uint32(version) {
		return true
	}
	if until := h.blockedUntil.Load(); until != nil && time.Now().Before(*until) || !h.Upgraded(version) {
		return false
	}
	wait := raiseWait
	if deadline, has := ctx.Deadline(); has { // the write needs time too
		wait = min(wait, time.Until(deadline)/2)
	}
	raising, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	err := h.RequireFor(raising, version, feature)
	if err != nil { // also if the caller gave up, as the next one would
		h.blockedUntil.Store(new(time.Now().Add(raisePause)))
	}
	return err == nil
}
