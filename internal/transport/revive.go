package transport

import (
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/copycat-replication/copycat/internal/sys/errno"
	"github.com/copycat-replication/copycat/internal/sys/pace"
)

// TCP doubles its pauses between retransmissions, so a connection or a dial stays silent for seconds after an
// outage has ended. While a peer that is in use is silent, fresh connects look for that end.

// connectsPerPing is how many of them start in a ping interval.
const connectsPerPing = 4

// revival is the state of that watch. The peer's mu guards it.
type revival struct {
	running     bool
	suspectedAt time.Time
}

// watchOutage starts the watch, or keeps it going. It does not block.
func (p *peer) watchOutage() {
	p.mu.Lock()
	start := !p.revival.running
	p.revival = revival{running: true, suspectedAt: time.Now()}
	p.mu.Unlock()
	if start {
		p.t.spawn(func() {
			if began := time.Now(); p.awaitOutageEnd(began) {
				p.redial(began)
			} else {
				_ = pace.Sleep(p.t.ctx, p.t.cfg.BackoffMax)
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			p.revival.running = false
		})
	}
}

// awaitOutageEnd reports whether a connect has succeeded after earlier ones got no answer. If the first
// ones succeed, the peer is only slow or paused. It gives up once the peer is relayed, or not needed.
func (p *peer) awaitOutageEnd(began time.Time) bool {
	t := p.t
	var connects sync.WaitGroup
	defer connects.Wait()
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	outcome := make(chan bool, 1)
	for p.isMissed() {
		late := time.Since(began) >= p.patience()
		connects.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 2*p.patience())
			defer cancel()
			raw, _, _, err := t.reach(ctx, p)
			if err == nil {
				closeQuietly(raw)
			} else if !errno.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, ErrUnknownNode) {
				return
			}
			select {
			case outcome <- err == nil && late:
			default:
			}
		})
		select {
		case ended := <-outcome:
			return ended
		case <-ctx.Done():
			return false
		case <-time.After(t.connectPause(time.Since(began))):
		}
	}
	return false
}

// connectPause is the time from one connect to the next, once an outage has lasted so long.
func (t *Transport) connectPause(outage time.Duration) time.Duration {
	pause := max(t.cfg.PingInterval/connectsPerPing, time.Millisecond)
	if t.cfg.CostlyDials {
		return max(pause, min(outage/2, t.cfg.DialTimeout))
	}
	return pause
}

// isMissed reports whether the direct link to the peer was found silent lately.
func (p *peer) isMissed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.route.via == direct && time.Since(p.revival.suspectedAt) < p.t.cfg.DialTimeout+2*p.t.cfg.BackoffMax
}

// redial restarts the dials in flight, and closes the dialed connections that were silent throughout an outage.
func (p *peer) redial(outage time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.route.via != direct {
		return
	}
	p.route.change()
	p.route.current, p.route.change = context.WithCancel(context.Background())
	p.dialBackoff.reset()
	for l := range p.links {
		if l.c.live != nil && l.made.Before(outage) && !l.c.live.heardSince(time.Now().Add(-p.patience())) {
			closeQuietly(l.c.raw)
		}
	}
}
