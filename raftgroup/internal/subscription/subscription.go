package subscription

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/sys/wakeup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

func withDefaults(c api.SubscriptionConfig) api.SubscriptionConfig {
	c.MaxProposal = cmp.Or(c.MaxProposal, 8<<20)
	c.Window = cmp.Or(c.Window, 32<<20)
	c.SlowConsumerAfter = cmp.Or(c.SlowConsumerAfter, 10*time.Second)
	c.SlowProviderAfter = cmp.Or(c.SlowProviderAfter, 30*time.Second)
	return c
}

// Subscription is one user of a data structure on this node. It wires its parts, starts them and ends them.
type Subscription struct {
	link
	proposals Proposals
	delivery  delivery
	machine   *machineParts // nil: the user serves channels

	groupLevel     atomic.Uint32 // the feature level that the group is known to have
	loggedLevel    atomic.Uint32 // the highest one whose raise this subscription has logged
	unwatchKeyring func()        // nil without a keyring
	ended          chan struct{} // closed: channels are closed, goroutines gone
}

// machineParts are the parts that only a subscription with a state machine has.
type machineParts struct {
	machine
	reads Reads
	slot  sessionSlot
}

// New makes a subscription that nobody serves yet.
func New(env *hostenv.Env, owner Owner, cfg api.SubscriptionConfig) (*Subscription, Port) {
	s := &Subscription{ended: make(chan struct{})}
	l := &s.link
	*l = link{
		env: env, owner: owner, cfg: withDefaults(cfg), errs: newErrorQueue(),
		stop: make(chan struct{}), proposalsEnded: make(chan struct{}), commitsClosed: make(chan struct{}),
	}
	l.errs.link = l
	l.evidence.keepsState = cfg.AllowEmpty
	s.proposals = Proposals{
		link: l, delivery: &s.delivery,
		windowBytes: byteSemaphore{limit: l.cfg.Window, pool: env.Proposals},
	}
	s.delivery = delivery{
		link: l, supervisor: s,
		begin: make(chan struct{}), baseDue: make(chan struct{}, 1), news: make(chan struct{}, 1),
	}
	s.watchKeyring()
	if cfg.Machine != nil {
		s.addMachine()
	} else {
		s.delivery.commits = commitChannel{link: l, channelBytes: newChannelBytes(make(chan []byte, commitBuffer))}
		s.proposals.pump = newPump(&s.proposals, s.Done(), func() int { return len(s.Commits()) })
	}
	return s, Port{s}
}

// addMachine wires the parts for a state machine, in place of the propose and commit channels.
func (s *Subscription) addMachine() {
	m, l := new(machineParts), &s.link
	m.machine = machine{link: l, proposals: &s.proposals, progress: progress{link: l}, cluster: s.env.Cluster(), extensions: extensionsOf(s.cfg.Machine)}
	m.progress.ctx, m.progress.cancel = context.WithCancel(s.env.Ctx)
	m.initDigests()
	m.progress.noResults = m.handle != nil
	m.calls, _ = s.cfg.Progress.(api.CallObserver)
	m.reads = Reads{link: l, progress: &m.progress, hasTimers: m.timers != nil}
	m.slot = sessionSlot{link: l, progress: &m.progress}
	s.machine, s.delivery.machine, s.proposals.progress = m, &m.machine, &m.progress
	s.cfg.Provider = m.provide
	_, l.evidence.checksKind = s.cfg.Machine.(ability.KindChecker)
	if l.evidence.checksKind || m.sizer != nil || m.dropper != nil { // a Dropper declines while its copy is incomplete
		l.evidence.keepsState = true
	}
	if m.dropper != nil {
		l.evidence.ownKind = typed
	}
	if m.proxy {
		s.obstacles.failedMake.Store(NeverMakes)
		s.delivery.providerAsked.Store(true) // it holds no state that a snapshot would have to replace
	}
	if user, ok := s.cfg.Machine.(ability.LateReader); ok {
		s.errs.announce = user.ErrorsPending
	}
	if m.handle != nil {
		s.proposals.pump = newPump(&s.proposals, s.Done(), m.handle.Backlog)
	} else {
		s.delivery.returned = make(chan struct{})
	}
}

// Start serves the subscription in the background until it ends.
func (s *Subscription) Start() {
	if p := s.proposals.pump; p != nil {
		go p.run() // finish halts it
	}
	s.env.Subscriptions.Add(1)
	s.errs.serve() // finish waits for it
	go s.delivery.deliver(&deliverer{delivery: &s.delivery})
}

// Proposals returns the part that proposes.
func (s *Subscription) Proposals() *Proposals { return &s.proposals }

// Reads returns the part for reading a state machine, or nil if there is none.
func (s *Subscription) Reads() *Reads {
	if s.machine == nil {
		return nil
	}
	return &s.machine.reads
}

// IsProxy reports whether the subscription acts for another process. See grouplog.Session.IsProxy.
func (s *Subscription) IsProxy() bool { return s.machine != nil && s.machine.proxy }

// Named adds the structure's name to an error for the user.
func (s *Subscription) Named(err error) error { return s.env.Named(s.cfg.Structure, err) }

// RequireMachine returns errors.ErrUnsupported for a subscription with channels.
func (s *Subscription) RequireMachine() error {
	if s.machine == nil {
		return fmt.Errorf("structure %s: %w: the subscription has no state machine", s.cfg.Structure, errors.ErrUnsupported)
	}
	return nil
}

// Consume implements raftgroup.Subscription.Consume, which has the contract.
func (s *Subscription) Consume() ([]byte, error) { return s.delivery.consume() }

// Commits implements raftgroup.Subscription.Commits, which has the contract.
func (s *Subscription) Commits() <-chan []byte { return s.delivery.commits.ch }

// Propose implements raftgroup.Subscription.Propose, which has the contract.
func (s *Subscription) Propose() chan<- []byte {
	if p := s.proposals.pump; p != nil {
		return p.changes
	}
	return nil
}

// Errors implements raftgroup.Subscription.Errors, which has the contract.
func (s *Subscription) Errors() <-chan error { return s.errs.channel() }

// Config returns the configuration, which the caller must not change.
func (s *Subscription) Config() *api.SubscriptionConfig { return &s.cfg }

// SessionID returns the ID of the subscription's session, or 0.
func (s *Subscription) SessionID() uint64 { return s.session.Load() }

// Owed is the index up to which entries with the subscription's own changes are committed.
func (s *Subscription) Owed() uint64 { return s.owed.Load() }

// Ended is closed when the goroutines have ended and the channels are closed, except as CloseErrors describes.
func (s *Subscription) Ended() <-chan struct{} { return s.ended }

// IsManual reports whether a Manual drives the subscription.
func (s *Subscription) IsManual() bool { return s.manual }

// IsCatchingUp reports whether it has still to take what was committed before it began: all of
// that is before the entry which opened its session.
func (s *Subscription) IsCatchingUp() bool {
	at, session := s.delivery.deliveredIndex.Load(), s.session.Load()
	if s.machine != nil {
		at = s.machine.progress.applied.Load()
	}
	return !isClosed(s.proposalsEnded) && (session == 0 || at < session)
}

// Notify wakes the delivery; it never blocks.
func (s *Subscription) Notify() { s.delivery.notify() }

// Report puts a warning on the error channel; it never blocks.
func (s *Subscription) Report(err error) { s.report(err) }

// WantBase asks for the provider's base. Runs in the step.
func (s *Subscription) WantBase() { wakeup.Send(s.delivery.baseDue) }
