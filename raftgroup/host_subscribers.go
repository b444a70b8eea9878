package raftgroup

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/lazymap"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/subscription"
)

// subscribers lists the subscriptions of a host. The host's mu guards it.
type subscribers struct {
	host *Host

	subs          map[*replica.Session]uint64         // how many came before it: a replay must not depend on map order
	byStructure   map[id.Structure][]*replica.Session // the same subscriptions
	subCount      uint64                              // subscriptions so far
	waiting       map[id.Structure][]*replica.Session // subscriptions without a replica
	broken        map[id.Structure]error              // a state machine here has failed, and nobody has subscribed since
	databases     map[id.Structure]error              // a Durable here has failed, and none has caught up since
	slowConsumers atomic.Uint64                       // warnings so far
}

func newSubscribers(h *Host) subscribers {
	return subscribers{
		host:        h,
		subs:        make(map[*replica.Session]uint64),
		byStructure: make(map[id.Structure][]*replica.Session),
		waiting:     make(map[id.Structure][]*replica.Session),
		broken:      make(map[id.Structure]error),
	}
}

// Subscribe adds a subscription. It returns at once: the subscription attaches
// to the node's replica when there is one. Having the group born is the caller's
// business (Prepare), and so is asking it for a replica, unless the
// configuration says Join. For one that waits longer than half a minute, and is not
// passive, the host asks by itself.
func (h *Host) Subscribe(cfg api.SubscriptionConfig) (*Subscription, error) {
	sub, err := h.subscribers.subscribe(cfg, func(s *replica.Session) { s.Start() }) // Close waits for ended
	if err == nil && (*subscription.Subscription)(sub).Level() > grouplog.LevelBase {
		h.rt.Time.Start() // its probes start the peers' clocks too, which a leader needs before it raises the level
	}
	return sub, err
}

// subscribe adds a subscription and begins to serve it.
func (ss *subscribers) subscribe(cfg api.SubscriptionConfig, serve func(*replica.Session)) (*Subscription, error) {
	h := ss.host
	if cfg.Provider == nil && cfg.Machine == nil {
		return nil, fmt.Errorf("structure %s: %w", cfg.Structure, api.ErrNoProvider)
	}
	if cfg.Keyring != nil && cfg.Keyring.Primary() == 0 {
		return nil, fmt.Errorf("structure %s: %w: the keyring has no primary key", cfg.Structure, api.ErrInvalidKey)
	}
	if cfg.Machine == nil {
		cfg.SessionTTL = 0 // nothing would renew it
	} else if err := CheckSessionTTL(cfg.SessionTTL); err != nil && cfg.SessionTTL != 0 {
		return nil, fmt.Errorf("structure %s: %w", cfg.Structure, err)
	}
	stored, err := subscription.StoredPosition(h.env.Cluster(), cfg)
	if err != nil {
		return nil, fmt.Errorf("structure %s: %w", cfg.Structure, err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.joinableLocked(cfg.Structure); err != nil && (h.closed || !cfg.Passive) {
		return nil, err
	}
	owner := &subscriptionOwner{host: h}
	s := replica.NewSession(h.env, owner, cfg)
	owner.session = s
	s.ResumeAt(stored)
	ss.subs[s] = ss.subCount
	ss.subCount++
	ss.byStructure[cfg.Structure] = append(ss.byStructure[cfg.Structure], s)
	delete(ss.broken, cfg.Structure)
	if g := h.registry.current[cfg.Structure]; g == nil || !g.Post(replica.Attach{Session: s}) {
		ss.waiting[cfg.Structure] = append(ss.waiting[cfg.Structure], s)
		if cfg.Join {
			h.joins.beginJoinLocked(cfg.Structure, id.Node{}, joinState{wanted: true})
		}
	}
	serve(s)
	return (*Subscription)(s.Subscription), nil
}

// removeSubscription notes that a subscription is over; Close waits for it until then.
func (ss *subscribers) removeSubscription(s *replica.Session) {
	ss.host.mu.Lock()
	defer ss.host.mu.Unlock()
	delete(ss.subs, s)
	structure := s.Config().Structure
	ss.byStructure[structure] = slices.DeleteFunc(ss.byStructure[structure], func(other *replica.Session) bool { return other == s })
	if len(ss.byStructure[structure]) == 0 {
		delete(ss.byStructure, structure)
	}
}

// unqueue takes a subscription that ends out of the line for a replica.
func (ss *subscribers) unqueue(s *replica.Session) {
	ss.host.mu.Lock()
	defer ss.host.mu.Unlock()
	ss.takeWaitingLocked(s.Config().Structure, func(w *replica.Session) bool { return w == s })
}

// takeWaitingLocked takes the subscriptions for which take returns true out of a structure's line.
func (ss *subscribers) takeWaitingLocked(s id.Structure, take func(*replica.Session) bool) {
	if ss.waiting[s] = slices.DeleteFunc(ss.waiting[s], take); len(ss.waiting[s]) == 0 {
		delete(ss.waiting, s)
	}
}

// Requeue has a subscription wait for a replica again.
func (ss *subscribers) Requeue(s *replica.Session) {
	h := ss.host
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.Proposals().IsGone() { // it has ended meanwhile, and looked for itself in the line before this
		return
	}
	if g := h.registry.current[s.Config().Structure]; g != nil && g.Post(replica.Attach{Session: s}) {
		return
	}
	ss.waiting[s.Config().Structure] = append(ss.waiting[s.Config().Structure], s)
}

// inOrderLocked lists the subscriptions, oldest first.
func (ss *subscribers) inOrderLocked() []*replica.Session {
	return slices.SortedFunc(maps.Keys(ss.subs), func(a, b *replica.Session) int { return cmp.Compare(ss.subs[a], ss.subs[b]) })
}

// HasSession reports whether a subscription here has a session.
func (ss *subscribers) HasSession(s id.Structure, session uint64) bool {
	ss.host.mu.Lock()
	defer ss.host.mu.Unlock()
	for _, sub := range ss.byStructure[s] {
		if sub.SessionID() == session && !sub.Proposals().IsGone() {
			return true
		}
	}
	return false
}

// disowned returns those of a structure's sessions that no subscription here uses or can come to use.
func (ss *subscribers) disowned(s id.Structure, sessions []uint64) []uint64 {
	ss.host.mu.Lock()
	defer ss.host.mu.Unlock()
	if ss.host.closed {
		return nil // Close ends the subscriptions, but leaves their sessions to the next process
	}
	used := make(map[uint64]bool)
	for sub := range ss.subs {
		if sub.Config().Structure != s || sub.Proposals().IsGone() {
			continue
		}
		session := sub.SessionID()
		if session == 0 {
			return nil // the log may have opened any of them for this subscription, which has not seen that yet
		}
		used[session] = true
	}
	return slices.DeleteFunc(slices.Clone(sessions), func(session uint64) bool { return used[session] })
}

// expireWaiting gives up proposals that are overdue or abandoned, and whose subscriptions wait
// for a replica, and the calls of those that require a quorum: there is no group whose step would.
func (ss *subscribers) expireWaiting() {
	for _, s := range ss.waitingWhere(func(s *replica.Session) bool { return true }) {
		now := ss.host.env.Clock.Now()
		s.NoteNoReplica(now)
		s.Proposals().ExpireWithoutGroup(now)
	}
}

// serveWaiting has subscriptions that wait for a replica look again whether they can
// hope for one, and one got for those for which nobody else does: whoever took a
// replica away looks who waits at that moment, and may fail before it has.
func (ss *subscribers) serveWaiting() {
	h := ss.host
	gone := h.env.LogHasFailed()
	if gone {
		ss.dismissWaiting()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, waiting := range ss.waiting {
		for _, s := range waiting {
			s.Notify()
		}
	}
	for _, structure := range ss.allAwaitedLocked() {
		if !gone && h.joinableLocked(structure) == nil {
			h.joins.beginJoinLocked(structure, id.Node{}, joinState{wanted: true})
		}
	}
}

// dismissWaiting ends the subscriptions that wait for a replica, on a node that can have none any more. Nothing
// would report their proposals; and with a full window, nothing would see that they are unsubscribed.
func (ss *subscribers) dismissWaiting() {
	for _, s := range ss.waitingWhere(func(s *replica.Session) bool { return !s.Config().Passive }) {
		s.Dismiss(fmt.Errorf("structure %s: %w: %w", s.Config().Structure, api.ErrGroupFailed, ss.host.env.Log.Failure()), s.Owed())
	}
}

// waitingWhere lists some of the subscriptions that wait for a replica.
func (ss *subscribers) waitingWhere(is func(*replica.Session) bool) (some []*replica.Session) {
	ss.host.mu.Lock()
	defer ss.host.mu.Unlock()
	for _, waiting := range ss.waiting {
		for _, s := range waiting {
			if is(s) {
				some = append(some, s)
			}
		}
	}
	return some
}

// awaitedLocked reports whether a subscription waits here for a replica to be got.
func (ss *subscribers) awaitedLocked(s id.Structure) bool {
	return slices.ContainsFunc(ss.waiting[s], func(sub *replica.Session) bool { return !sub.Config().Passive })
}

// allAwaitedLocked lists the structures of which awaitedLocked says so.
func (ss *subscribers) allAwaitedLocked() (all []id.Structure) {
	for s := range ss.waiting {
		if ss.awaitedLocked(s) {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, func(a, b id.Structure) int { return slices.Compare(a[:], b[:]) }) // a replay must not depend on map order
	return all
}

// awaits reports whether a subscription waits here for a replica to be got.
func (ss *subscribers) awaits(s id.Structure) bool {
	ss.host.mu.Lock()
	defer ss.host.mu.Unlock()
	return ss.awaitedLocked(s)
}

// SubscriptionObstacles returns the current obstacles. The result belongs to the caller.
func (h *Host) SubscriptionObstacles() api.SubscriptionObstacles {
	h.mu.Lock()
	defer h.mu.Unlock()
	o := api.SubscriptionObstacles{Failed: maps.Clone(h.subscribers.broken)}
	for _, s := range h.subscribers.allAwaitedLocked() {
		var last error
		if j := h.joins.joining[s]; j != nil {
			last = j.lastErr
			if j.seeding && j.fails == nil {
				lazymap.Put(&o.Downloading, s, true)
			}
		}
		lazymap.Put(&o.NoReplica, s, last)
	}
	for s := range h.subscribers.subs {
		s.AddObstacles(&o)
	}
	return o
}

// FailedDatabases returns the last error of each Durable that has failed and not caught up since. The result belongs to the caller.
func (h *Host) FailedDatabases() map[id.Structure]error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.subscribers.databases)
}

// Backlog returns how many of a replica's changes the slowest subscriber on this host has yet to apply or receive.
func (h *Host) Backlog(st *api.GroupStatus) (changes uint64) {
	if st.Subscriptions == 0 {
		return 0
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, s := range h.subscribers.byStructure[st.Group.Structure] {
		if !s.Dismissed() { // it may follow an earlier incarnation
			changes = max(changes, s.Backlog(st.Commits))
		}
	}
	return changes
}
