package raftgroup

import (
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/lease"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
)

// Session is one session of a subscription, as its owner sees it. See copycat.Session.
type Session lease.Lease

// ID returns the ID under which state machines see the session.
func (s *Session) ID() api.SessionID { return (*lease.Lease)(s).ID() }

// Done is closed when the session is lost or closed.
func (s *Session) Done() <-chan struct{} { return (*lease.Lease)(s).Done() }

// Err is nil until Done is closed, and then wraps ErrSessionEnded.
func (s *Session) Err() error { return (*lease.Lease)(s).Err() }

// Remaining returns how long a session with a TTL lasts if no further keep-alive is confirmed. It is zero without
// a TTL, and after the session's end.
func (s *Session) Remaining() time.Duration { return (*lease.Lease)(s).Remaining() }

// Session waits until a subscription with a state machine has a live session, and returns it.
func (s *Subscription) Session(ctx context.Context) (*Session, error) {
	if err := s.inner().RequireMachine(); err != nil {
		return nil, err
	}
	ctx, stop := s.QuorumContext(ctx)
	defer stop()
	l, err := s.inner().Session(ctx)
	return (*Session)(l), s.named(err)
}

// CheckSessionTTL returns ErrInvalidOptions if ttl is out of range.
func CheckSessionTTL(ttl time.Duration) error {
	if ttl < lease.MinTTL || ttl > lease.MaxTTL {
		return fmt.Errorf("%w: session TTL %s, want %s to %s", api.ErrInvalidOptions, ttl, lease.MinTTL, lease.MaxTTL)
	}
	return nil
}

// ExpireSessions expires the sessions of the state machines on this host, as if they had timed out. It
// returns when each has a new session or has ended.
func (h *Host) ExpireSessions(ctx context.Context) error {
	h.mu.Lock()
	subs := h.subscribers.inOrderLocked()
	h.mu.Unlock()
	var expired []*replica.Session
	for _, s := range subs {
		if s.Lease() != nil && !s.Config().Passive {
			s.EndLease(api.ErrSessionEnded)
			expired = append(expired, s)
		}
	}
	for _, s := range expired {
		if _, err := s.Session(ctx); err != nil && ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// SessionNodes returns the node of each live session of a structure, by this host's replica.
func (h *Host) SessionNodes(ctx context.Context, s id.Structure) (map[uint64]id.Node, error) {
	g, err := h.registry.groupOrWhy(s)
	if err != nil {
		return nil, err
	}
	return replica.Ask(ctx, g, replica.SessionNodes{})
}

// EarlyExpiryNodes is SessionNodes for only the sessions that expire early.
func (h *Host) EarlyExpiryNodes(ctx context.Context, s id.Structure) (map[uint64]id.Node, error) {
	g, err := h.registry.groupOrWhy(s)
	if err != nil {
		return nil, err
	}
	return replica.Ask(ctx, g, replica.SessionNodes{OnlyEarlyExpiry: true})
}

// handOverWait bounds how long a host that stops waits for groups that may have lost their quorum.
const handOverWait = 2 * time.Second

// awaitClosedSessions lets the ends of this node's sessions commit, so that what they own passes on at once.
func (h *Host) awaitClosedSessions(ctx context.Context) {
	ctx, cancel := h.env.Tasks.Within(ctx, handOverWait)
	defer cancel()
	for _, g := range h.registry.replicas() {
		g.AwaitClosed(ctx)
	}
}

// KeepAlive implements replica.Registry.
func (r replicaRegistry) KeepAlive(from id.Node, group id.Group, m *grouppb.KeepAlive) {
	if g := r.host.registry.replica(group); g != nil && g.SharedStatus().IsLeader {
		_ = g.PostRemote(m.Size(), replica.KeepAlive{From: from, Request: m}) // the holder repeats it
	}
}
