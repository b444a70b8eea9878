package raftgroup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// Provider serializes the user's data structure. See SubscriptionConfig.
type Provider func() ([]byte, error)

// SubscriptionConfig says how a subscription behaves. Zero values mean the defaults.
type SubscriptionConfig struct {
	Structure id.Structure
	// Provider is called for the base, from a goroutine of the subscription,
	// before anything is delivered; and inside Consume, on the consumer's
	// goroutine. It must not be nil, unless there is a Machine.
	Provider Provider
	// Machine takes the place of provider, propose channel and commit channel, if it
	// is not nil: the subscription calls it, and is proposed to by Send and ProposeAndWait.
	Machine StateMachine
	// MaxProposal bounds one proposal, in bytes. Default 8 MiB.
	MaxProposal int
	// Window bounds the proposals whose fate is not known yet, in bytes (each
	// counts 64 more than it has); then the propose channel blocks. It covers
	// bandwidth times delay: 32 MiB at 100 ms is 320 MB/s. Default 32 MiB.
	Window int64
	// ProposalTimeout voids a proposal that is not committed after that long.
	// Zero means never.
	ProposalTimeout time.Duration
	// SlowConsumerAfter is how long the consumer may leave the commit channel
	// full before a warning. Default 10 s.
	SlowConsumerAfter time.Duration
	// SlowProviderAfter is how long the provider may take before a warning. Default 30 s.
	SlowProviderAfter time.Duration
	// Join has a replica got (Host.Join) if there is none here when the
	// subscription begins, and none on its way: a caller that has looked for one
	// before cannot know that it is here still.
	Join bool
	// Passive has the subscription wait for a replica that comes by itself: if
	// the one here is removed, none is got in its place for its sake.
	Passive bool
}

func (c SubscriptionConfig) withDefaults() SubscriptionConfig {
	if c.MaxProposal == 0 {
		c.MaxProposal = 8 << 20
	}
	if c.Window == 0 {
		c.Window = 32 << 20
	}
	if c.SlowConsumerAfter == 0 {
		c.SlowConsumerAfter = 10 * time.Second
	}
	if c.SlowProviderAfter == 0 {
		c.SlowProviderAfter = 30 * time.Second
	}
	return c
}

// Subscription is one user of a data structure on this node: it owns the three
// channels, closes them, and runs the goroutines that serve them. Proposals
// flow from the propose channel through the pump into the inbox, and from
// there into the window that the group's step owns; commits flow from the log
// through a delivery cursor into the commit channel.
type Subscription struct {
	host *Host
	cfg  SubscriptionConfig

	proposeCh chan []byte
	commitCh  chan []byte
	errs      *errorQueue
	obstacles obstacles
	machine   *machine // nil: the user serves channels

	group          atomic.Pointer[Group] // nil until a replica is here
	session        atomic.Uint64         // 0 while there is none
	providerAsked  atomic.Bool           // its provider was asked at the start
	holdsState     atomic.Bool           // and had something
	deliveredIndex atomic.Uint64         // index of the entry that delivery has come to
	catchingUpFrom atomic.Uint64         // index of the snapshot that it is loading, or has loaded and not caught up since; else 0
	owed           atomic.Uint64         // index up to which entries with its own changes were settled
	firstBirth     atomic.Uint64         // of the life that first answered a join for it; 0: none has
	lastCommit     atomic.Uint64         // number of the last one before the structure's deletion; 0: there is none, or it is not known
	drainAt        atomic.Uint64         // deliver up to here and close; stored +1, 0: not draining

	begin          chan struct{} // closed: delivery may start
	baseDue        chan struct{} // cap 1: the provider is to bring the base
	news           chan struct{} // cap 1: the apply cursor moved, or something changed
	stop           chan struct{} // closed: the host shuts down
	proposalsEnded chan struct{} // closed: no proposal is taken any more
	pumpDone       chan struct{} // closed: the pump takes no proposals any more, and refuses them
	commitsClosed  chan struct{} // closed: the commit channel is closed, so that everybody can know of the end
	ended          chan struct{} // closed: channels are closed, goroutines gone
	windowBytes    byteSemaphore

	mu        sync.Mutex
	inbox     []grouplog.Proposal
	spare     []grouplog.Proposal // an inbox that was worked off, for its room
	sealed    bool                // the pump has ended: nothing more comes into the inbox
	due       *rendezvous
	stopped   bool
	cause     error // why the structure cannot be subscribed to any more; nil: it can
	gone      bool  // off its group for good: no group may take it on any more
	unsettled bool  // while it has no group: the fate of some proposals in its window is open
	ending    bool  // the commit channel is closed, or about to be

	manual      bool         // driven by a Manual: nothing may wait
	slowTimer   *time.Timer  // of the delivery's goroutine
	commitBytes channelBytes // its too: what lies in commitCh

	failedMake atomic.Uint64 // index of the last request for a snapshot that it has failed at

	// Owned by the group's step; while there is no group, guarded by mu.
	prop             grouplog.Proposer
	incarnation      id.Incarnation // of the group that it hung on first
	nonce            [16]byte       // of the SessionOpen under way
	abandonedSession uint64         // the last session that was given up, to be closed before another one opens; 0: none
	opening          retry          // of the SessionOpen
	refused          bool           // the structure had no room for its session
	started          bool
	finished         bool
	kept             keptMaker
	base             []byte
	baseReady        bool
	basing           retry // of the base
}

// newSubscription makes a subscription that nobody serves yet.
func newSubscription(h *Host, cfg SubscriptionConfig) *Subscription {
	s := &Subscription{
		host: h, cfg: cfg,
		errs:           newErrorQueue(),
		begin:          make(chan struct{}),
		baseDue:        make(chan struct{}, 1),
		news:           make(chan struct{}, 1),
		stop:           make(chan struct{}),
		proposalsEnded: make(chan struct{}),
		pumpDone:       make(chan struct{}),
		commitsClosed:  make(chan struct{}),
		ended:          make(chan struct{}),
		windowBytes:    byteSemaphore{limit: cfg.Window},
	}
	if cfg.Machine != nil {
		s.machine = newMachine(s, cfg.Machine)
		s.cfg.Provider = s.machine.provide
		close(s.pumpDone) // nobody pumps
		return s
	}
	s.proposeCh = make(chan []byte, proposeBuffer)
	s.commitCh = make(chan []byte, commitBuffer)
	s.commitBytes = newChannelBytes(s.commitCh)
	return s
}

// Propose is the channel to send proposals on. A proposal's bytes belong to
// the subscription from then on. It blocks while the window is full. Closing
// it unsubscribes.
func (s *Subscription) Propose() chan<- []byte { return s.proposeCh }

// Commits hands out commits in log order; the slices belong to the receiver.
// A nil means: call Consume, and load what it returns. Up to 64 commits of
// together 4 MiB (or one that is larger) wait in it; beyond that, a consumer
// that does not read costs what is read ahead of it, 1 MiB of log or one entry.
// It is closed after the last commit of a subscription that ended; if that is
// not the last of its own, Errors says so (ErrUndelivered).
func (s *Subscription) Commits() <-chan []byte { return s.commitCh }

// Errors hands out what went wrong. It is closed after Commits is.
func (s *Subscription) Errors() <-chan error { return s.errs.out }

// run serves the subscription until it ends.
func (s *Subscription) run() {
	var pumping sync.WaitGroup
	if s.machine == nil {
		pumping.Go(s.pump)
	}
	s.errs.serve() // finish waits for it
	if s.machine == nil {
		s.deliver()
	} else {
		s.machine.deliver()
	}
	<-s.pumpDone
	s.leaveGroup()
	s.refuseRest() // what lies there was sent before this end
	read := s.errs.await()
	// The error channel closes last. It does not wait until buffered commits are read: who
	// reads the errors to their end first would wait for ever.
	s.mu.Lock()
	s.ending = true
	s.mu.Unlock()
	if s.machine == nil {
		close(s.commitCh)
	}
	close(s.commitsClosed)
	pumping.Wait() // what was sent before the commit channel closed is reported
	if read {
		s.errs.await() // to whoever reads: finish does not wait when the host shuts down
	}
	s.errs.seal()
	if s.machine != nil && !read {
		s.errs.release() // who waits for results need not read errors: only those of Send are waited for
	}
	if n := s.errs.finish(s.stop); n > 0 {
		s.host.cfg.Logger.Warn("errors that nobody read", "structure", s.cfg.Structure.String(), "count", n)
	}
	s.host.removeSubscription(s)
	close(s.ended)
}

// setGroup notes which group has taken the subscription on; not after its end.
func (s *Subscription) setGroup(g *Group) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.gone {
		s.group.Store(g)
	}
	return !s.gone
}

// settle hears of a proposal's fate. Runs in the step, and must not block.
func (s *Subscription) settle(f grouplog.Settlement) {
	var err error
	switch f.Fate {
	case grouplog.FateCommitted:
		if g := s.group.Load(); g != nil && g.state.Index > s.owed.Load() {
			s.owed.Store(g.state.Index)
		}
		s.windowBytes.release(f.Cost())
		if r, waits := f.Waiter.(*reply); waits {
			r.session, r.number, r.index = f.Session, f.Number, s.owed.Load()
			s.machine.committed(r)
		}
		return
	case grouplog.FateVoided:
		err = ErrProposalExpired
	case grouplog.FateNever:
		err = ErrNeverCommitted
	default:
		err = ErrOutcomeUnknown
	}
	switch g := s.group.Load(); {
	case f.Fate == grouplog.FateVoided:
	case isClosed(s.proposalsEnded):
		err = fmt.Errorf("%w: %w", err, s.why())
	case g != nil && !s.isGone() && g.state != nil && g.state.Deleted: // once it is gone, this is not the step
		err = fmt.Errorf("%w: %w", err, ErrDeleted)
	case g != nil && !s.isGone() && g.failure != nil: // to propose it again at once would be in vain
		err = fmt.Errorf("%w: %w", err, g.failure)
	}
	s.reportUncommitted(f.Proposal, err)
}

// reportUncommitted reports a proposal that is not committed, or may not be, to whoever waits for
// it, or else on the error channel: there it keeps its place in the window until it is read.
func (s *Subscription) reportUncommitted(p grouplog.Proposal, err error) {
	err = s.proposalError(p.Payload, err)
	if r, waits := p.Waiter.(*reply); waits {
		s.windowBytes.release(p.Cost())
		r.answer(nil, err)
		return
	}
	s.errs.proposal(err, func() { s.windowBytes.release(p.Cost()) })
}

// isCatchingUp reports whether it has still to take what was committed before it began: all of
// that is before the entry which opened its session.
func (s *Subscription) isCatchingUp() bool {
	at, session := s.deliveredIndex.Load(), s.session.Load()
	if s.machine != nil {
		at = s.machine.applied.Load()
	}
	return !isClosed(s.proposalsEnded) && (session == 0 || at < session)
}

// notify wakes the delivery; it never blocks.
func (s *Subscription) notify() {
	select {
	case s.news <- struct{}{}:
	default:
	}
}

// report puts a warning on the error channel; it never blocks.
func (s *Subscription) report(err error) {
	if errors.Is(err, ErrSlowConsumer) {
		s.host.slowConsumers.Add(1)
	}
	s.obstacles.note(err)
	if g := s.group.Load(); g != nil && isProviderFault(err) {
		g.call(func() {
			if g.failure == nil {
				g.noteError(err)
			}
		})
	}
	s.errs.warn(err)
}

// wantBase asks for the provider's base. Runs in the step.
func (s *Subscription) wantBase() {
	select {
	case s.baseDue <- struct{}{}:
	default:
	}
}

// Subscribe adds a subscription. It returns at once: the subscription attaches
// to the node's replica when there is one. Having the group born is the caller's
// business (Prepare), and so is asking it for a replica, unless the
// configuration says Join. For one that waits longer than half a minute, and is not
// passive, the host asks by itself.
func (h *Host) Subscribe(cfg SubscriptionConfig) (*Subscription, error) {
	return h.subscribe(cfg, func(s *Subscription) { go s.run() }) // Close waits for ended
}

// subscribe adds a subscription and begins to serve it.
func (h *Host) subscribe(cfg SubscriptionConfig, serve func(*Subscription)) (*Subscription, error) {
	if cfg.Provider == nil && cfg.Machine == nil {
		return nil, fmt.Errorf("structure %s: %w", cfg.Structure, ErrNoProvider)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.joinableLocked(cfg.Structure); err != nil && (h.closed || !cfg.Passive) {
		return nil, err
	}
	s := newSubscription(h, cfg.withDefaults())
	h.subs[s] = h.subCount
	h.subCount++
	delete(h.broken, cfg.Structure)
	if g := h.current[cfg.Structure]; g == nil || !g.call(func() { g.attach(s) }) {
		h.waiting[cfg.Structure] = append(h.waiting[cfg.Structure], s)
		if cfg.Join {
			h.beginJoinLocked(cfg.Structure, id.Node{}, joinState{wanted: true})
		}
	}
	serve(s)
	return s, nil
}

// removeSubscription notes that a subscription is over; Close waits for it until then.
func (h *Host) removeSubscription(s *Subscription) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.subs, s)
}

// unqueue takes a subscription that ends out of the line for a replica.
func (h *Host) unqueue(s *Subscription) {
	h.mu.Lock()
	defer h.mu.Unlock()
	waiting := h.waiting[s.cfg.Structure]
	for i, w := range waiting {
		if w == s {
			h.waiting[s.cfg.Structure] = append(waiting[:i:i], waiting[i+1:]...)
			break
		}
	}
	if len(h.waiting[s.cfg.Structure]) == 0 {
		delete(h.waiting, s.cfg.Structure)
	}
}

// inOrderLocked lists the subscriptions, oldest first.
func (h *Host) inOrderLocked() []*Subscription {
	return slices.SortedFunc(maps.Keys(h.subs), func(a, b *Subscription) int { return cmp.Compare(h.subs[a], h.subs[b]) })
}
