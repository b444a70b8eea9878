package subscription

import (
	"cmp"
	"errors"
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
func (dl *delivery) awaitBegin() bool {
	for !isClosed(dl.begin) {
		select {
		case <-dl.begin:
		case <-dl.baseDue:
			if !dl.provideBase() {
				return false
			}
		case <-dl.news:
			if dl.needsNoBase() && !isClosed(dl.begin) {
				return false // nothing was ever delivered, and nothing was sent
			}
		case <-dl.stop:
			return false
		}
	}
	return true
}

// provideBase calls the provider for the base until it answers, or somebody
// else's base was committed. False: the subscription ends.
func (dl *delivery) provideBase() bool {
	for {
		data, err, ok := dl.askProvider()
		if !ok {
			return false
		}
		tooLarge := checkBaseSize(data, err)
		if dl.noteOversized(tooLarge, true); dl.machine != nil && dl.machine.broken != nil {
			return true // awaitBegin sees the end
		}
		err = cmp.Or(tooLarge, err)
		if g := dl.source(); err == nil && g != nil && g.OfferBase(dl.supervisor, data) {
			return true
		}
		if err != nil {
			dl.report(fmt.Errorf("structure %s: base: %w", dl.cfg.Structure, err))
		}
		if !dl.pauseForBase() {
			// With somebody else's base, what was sent may be committed, and is to be delivered.
			return isClosed(dl.begin) || !dl.needsNoBase()
		}
	}
}

// checkBaseSize returns ErrBaseTooLarge, wrapped, if that is what a provider's results come to, and otherwise nil.
func checkBaseSize(data []byte, err error) error {
	switch {
	case errors.Is(err, api.ErrBaseTooLarge):
		return err
	case len(data) > maxBase:
		return fmt.Errorf("%w: %d bytes, at most %d", api.ErrBaseTooLarge, len(data), maxBase)
	}
	return nil
}

// askProvider calls the provider while nothing has been delivered, and notes
// whether the consumer holds something. At a shutdown ok is false, and
// only a state machine's Capture is waited for beyond callGrace.
func (dl *delivery) askProvider() (data []byte, err error, ok bool) { //nolint:revive // err is the provider's
	type result struct {
		data []byte
		err  error
	}
	got := make(chan result, 1)
	go func() {
		r := result{err: errExited}
		defer func() { got <- r }() // also if the provider does not return
		r.data, r.err = dl.callProvider()
	}()
	select {
	case r := <-got:
		dl.noteProviderAnswer(r.data, r.err)
		return r.data, r.err, true
	case <-dl.stop:
	}
	var overdue <-chan time.Time
	if dl.returned == nil {
		overdue = time.After(callGrace)
	}
	select {
	case <-got:
	case <-overdue:
		dl.env.Logger.Error("snapshot provider has not returned, it is left behind", "structure", dl.cfg.Structure.String())
	}
	return nil, nil, false
}

// noteProviderAnswer notes what the provider said at the start. One that failed may hold
// something.
func (dl *delivery) noteProviderAnswer(data []byte, err error) {
	if err == nil {
		dl.evidence.noteInitial(data)
	} else {
		dl.evidence.noteNoInitial()
	}
	dl.holdsState.Store(err != nil || len(data) > 0)
	dl.providerAsked.Store(true)
}

// needsNoBase reports whether it is leaving, or would be but for proposals that no replica will take.
func (dl *delivery) needsNoBase() bool {
	return dl.leaving() || dl.source() == nil && dl.expectsNoReplica()
}

// pauseForBase waits before the provider is asked again; false: it need not be.
func (dl *delivery) pauseForBase() bool {
	over := time.After(baseRetry)
	for {
		select {
		case <-over:
			return true
		case <-dl.begin:
			return false
		case <-dl.news:
			if dl.needsNoBase() {
				return false
			}
		case <-dl.stop:
			return false
		}
	}
}

// errExited says of a provider that it has ended its goroutine, as a test does that
// fails in it.
var errExited = fmt.Errorf("%w: it ended its goroutine (runtime.Goexit)", api.ErrProvider)

// callProvider calls the user's provider; a panic in it becomes an error, and
// one that does not return gives warnings.
func (dl *delivery) callProvider() (data []byte, err error) {
	watchdog := time.AfterFunc(dl.cfg.SlowProviderAfter, func() {
		dl.report(fmt.Errorf("structure %s: %w for %s; it must not want a lock that the consumer holds", dl.cfg.Structure, api.ErrProviderSlow, dl.cfg.SlowProviderAfter))
	})
	defer watchdog.Stop()
	defer func() {
		if p := recover(); p != nil {
			data, err = nil, fmt.Errorf("%w: panic: %v\n%s", api.ErrProvider, p, debug.Stack())
		}
	}()
	data, err = dl.cfg.Provider()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", api.ErrProvider, err)
	}
	dl.obstacles.provider.Store(nil)
	if data == nil {
		data = []byte{}
	}
	return data, nil
}
