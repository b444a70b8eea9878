package subscription

import (
	"fmt"
	"runtime/debug"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// maxBase bounds the base: it travels as one entry of the log.
const maxBase = 32 << 20

// baseRetry is the pause after a provider that failed to bring the base.
const baseRetry = time.Second

// awaitBegin waits until delivery may begin, and brings the base if asked to.
// Nothing is delivered before a provider that was called for the base has
// returned.
func (s *Subscription) awaitBegin() bool {
	for !isClosed(s.begin) {
		select {
		case <-s.begin:
		case <-s.baseDue:
			if !s.provideBase() {
				return false
			}
		case <-s.news:
			if s.needsNoBase() && !isClosed(s.begin) {
				return false // nothing was ever delivered, and nothing was sent
			}
		case <-s.stop:
			return false
		}
	}
	return true
}

// provideBase calls the provider for the base until it answers, or somebody
// else's base was committed. False: the subscription ends.
func (s *Subscription) provideBase() bool {
	for {
		data, err, ok := s.askProvider()
		if !ok {
			return false
		}
		if err == nil && len(data) > maxBase {
			err = fmt.Errorf("%w: %d bytes, at most %d", api.ErrBaseTooLarge, len(data), maxBase)
		}
		if g := s.source(); err == nil && g != nil && g.OfferBase(s, data) {
			return true
		}
		if err != nil {
			s.Report(fmt.Errorf("structure %s: base: %w", s.cfg.Structure, err))
		}
		if !s.pauseForBase() {
			// With somebody else's base, what was sent may be committed, and is to be delivered.
			return isClosed(s.begin) || !s.needsNoBase()
		}
	}
}

// askProvider calls the provider while nothing has been delivered, and notes
// whether the consumer holds something. The provider is user code: a shutdown
// does not wait for it, and then ok is false.
func (s *Subscription) askProvider() (data []byte, err error, ok bool) { //nolint:revive // err is the provider's
	type result struct {
		data []byte
		err  error
	}
	got := make(chan result, 1)
	go func() {
		r := result{err: errExited}
		defer func() { got <- r }() // also if the provider does not return
		r.data, r.err = s.callProvider()
	}()
	select {
	case r := <-got:
		s.noteProviderAnswer(r.data, r.err)
		return r.data, r.err, true
	case <-s.stop:
	}
	select {
	case <-got:
	case <-time.After(errorGrace):
		s.env.Logger.Error("snapshot provider has not returned, it is left behind", "structure", s.cfg.Structure.String())
	}
	return nil, nil, false
}

// noteProviderAnswer notes what the provider said at the start. One that failed may hold
// something.
func (s *Subscription) noteProviderAnswer(data []byte, err error) {
	s.holdsState.Store(err != nil || len(data) > 0)
	s.providerAsked.Store(true)
}

// leaving reports whether the subscription ends, by its user or by the host.
func (s *Subscription) leaving() bool {
	return isClosed(s.stop) || s.drainAt.Load() > 0
}

// needsNoBase reports whether it is leaving, or would be but for proposals that no replica will take.
func (s *Subscription) needsNoBase() bool {
	return s.leaving() || s.source() == nil && s.expectsNoReplica()
}

// pauseForBase waits before the provider is asked again; false: it need not be.
func (s *Subscription) pauseForBase() bool {
	over := time.After(baseRetry)
	for {
		select {
		case <-over:
			return true
		case <-s.begin:
			return false
		case <-s.news:
			if s.needsNoBase() {
				return false
			}
		case <-s.stop:
			return false
		}
	}
}

// errExited says of a provider that it has ended its goroutine, as a test does that
// fails in it.
var errExited = fmt.Errorf("%w: it ended its goroutine (runtime.Goexit)", api.ErrProvider)

// callProvider calls the user's provider; a panic in it becomes an error, and
// one that does not return gives warnings.
func (s *Subscription) callProvider() (data []byte, err error) {
	watchdog := time.AfterFunc(s.cfg.SlowProviderAfter, func() {
		s.Report(fmt.Errorf("structure %s: %w for %s; it must not want a lock that the consumer holds", s.cfg.Structure, api.ErrProviderSlow, s.cfg.SlowProviderAfter))
	})
	defer watchdog.Stop()
	defer func() {
		if p := recover(); p != nil {
			data, err = nil, fmt.Errorf("%w: panic: %v\n%s", api.ErrProvider, p, debug.Stack())
		}
	}()
	data, err = s.cfg.Provider()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", api.ErrProvider, err)
	}
	s.obstacles.provider.Store(nil)
	if data == nil {
		data = []byte{}
	}
	return data, nil
}
