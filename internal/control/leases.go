package control

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// holdTime is how long a session waits for its encrypted change.
const holdTime = 30 * time.Second

const (
	leaseEnded nodestatus.Refusal = "the session has ended"
	nodeExits  nodestatus.Refusal = "the node of the session stops or leaves"
)

// leases are the sessions that this node keeps alive for commands. Options.MaxSessions bounds them.
type leases struct {
	mu  sync.Mutex
	all map[heldSession]*lease
}

type heldSession struct {
	group   id.Group
	session api.SessionID
}

// lease is a session that a command renews, or else a relay that waits for one encrypted change.
type lease struct {
	renewable bool
	sub       *raftgroup.Subscription
	session   *raftgroup.Session
	ttl       time.Duration
	expiry    *time.Timer // calls end
	end       func()
	evicted   context.Context // refuses renewals once it has ended
	evict     context.CancelFunc
	ended     chan struct{}
}

// openLease keeps a subscription's session for later requests. Shutdown ends the subscription by itself.
func (d *data) openLease(ctx context.Context, p nodestatus.Proposal, sub *raftgroup.Subscription) nodestatus.Proposed {
	session, err := sub.Session(ctx)
	if err != nil {
		d.unsubscribe(sub)
		if errors.Is(err, api.ErrBusy) {
			return nodestatus.Proposed{Refusal: nodestatus.Restarted}
		}
		return nodestatus.Proposed{Refusal: nodestatus.Refusal(err.Error())}
	}
	ls, key := &d.leases, heldSession{p.Group, session.ID()}
	l := &lease{sub: sub, session: session, ttl: holdTime, ended: make(chan struct{})}
	if l.renewable = !p.Hold; l.renewable {
		l.ttl = p.Lease.TTL
	}
	l.evicted, l.evict = context.WithCancel(context.Background())
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.all == nil {
		ls.all = map[heldSession]*lease{}
	}
	ls.all[key] = l
	l.end = func() {
		d.unsubscribe(sub)
		ls.mu.Lock()
		defer ls.mu.Unlock()
		delete(ls.all, key)
		close(l.ended)
	}
	l.expiry = time.AfterFunc(l.ttl, l.end)
	return nodestatus.Proposed{Held: &nodestatus.Held{Node: d.node.Peers.Self, Session: uint64(session.ID())}}
}

// commitOnce commits an encrypted change in the session that has waited for it, and ends that.
func (ls *leases) commitOnce(ctx context.Context, p nodestatus.Proposal) (nodestatus.Proposed, error) {
	ls.mu.Lock()
	l := ls.all[heldSession{p.Group, api.SessionID(p.In.Session)}]
	taken := l != nil && !l.renewable && l.expiry.Stop()
	ls.mu.Unlock()
	if !taken {
		return nodestatus.Proposed{Refusal: "the session for the encrypted change has ended"}, nil
	}
	defer l.end()
	return commit(ctx, l.sub, l.session.ID(), p)
}

// step serves a request for a renewable lease.
func (ls *leases) step(ctx context.Context, p nodestatus.Proposal) (nodestatus.Proposed, error) {
	l := ls.extend(p)
	switch {
	case l == nil:
		return nodestatus.Proposed{Refusal: leaseEnded}, nil
	case p.Lease.End:
		select {
		case <-l.ended:
		case <-ctx.Done():
		}
		return nodestatus.Proposed{}, nil
	case p.Change != nil:
		return commit(ctx, l.sub, l.session.ID(), p)
	}
	select {
	case <-time.After(p.Lease.Wait):
	case <-l.evicted.Done():
	case <-l.session.Done():
	case <-ctx.Done():
	}
	if l.evicted.Err() != nil {
		return nodestatus.Proposed{Refusal: nodeExits}, nil
	}
	if valid := min(l.ttl, l.session.Remaining()); valid > 0 {
		return nodestatus.Proposed{Valid: valid}, nil
	}
	return nodestatus.Proposed{Refusal: leaseEnded}, nil
}

// extend moves the expiry of p's lease to a TTL from now, or to now for its end. It returns nil if it has expired.
func (ls *leases) extend(p nodestatus.Proposal) *lease {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	switch l := ls.all[heldSession{p.Group, api.SessionID(p.In.Session)}]; {
	case l != nil && l.evicted.Err() != nil && !p.Lease.End:
		return l
	case l == nil || !l.renewable || !l.expiry.Stop():
		return nil
	case p.Lease.End:
		l.expiry.Reset(0)
		return l
	default:
		l.expiry.Reset(l.ttl)
		return l
	}
}

// evict refuses further renewals, and waits until each renewable lease has been ended by its command or has expired.
// Otherwise the node's exit would pass a lock on while the command still relies on it.
func (ls *leases) evict() {
	ls.mu.Lock()
	all := slices.DeleteFunc(slices.Collect(maps.Values(ls.all)), func(l *lease) bool { return !l.renewable })
	ls.mu.Unlock()
	for _, l := range all {
		l.evict()
	}
	for _, l := range all {
		<-l.ended
	}
}
