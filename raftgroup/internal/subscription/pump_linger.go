package subscription

import (
	"errors"
	"sync"
	"time"
)

const (
	// sendGrace is how long a program may take to notice the end of its subscription, and still send.
	sendGrace = time.Second
	// handlerGrace takes its place if the loop may still be working on a recent commit.
	handlerGrace = 3 * time.Second
	// askedSendGrace takes the place of both if the program has asked for the end. It may be waiting for its error reader.
	askedSendGrace = sendGrace / 2
	// backlogPatience is how long a loop with unread commits may make no progress.
	backlogPatience = 5 * time.Second
	// askedBacklogPatience takes its place if the program has asked for the end, and may have stopped its loop before.
	askedBacklogPatience = 2 * time.Second
	// maxLateChanges bounds the changes that are taken after the end, whose errors nobody may read.
	// It is two for each commit that a handle can have unread.
	maxLateChanges = 512
	// maxLingerPoll is the longest pause between two looks at the channel.
	maxLingerPoll = 20 * time.Millisecond
)

// lateSends is the state of linger.
type lateSends struct {
	mu     sync.Mutex
	timer  *time.Timer
	pause  time.Duration
	pace   loopPace
	taken  int
	isOver bool // no send is taken any more

	failed     []error    // not yet in out
	out        chan error // nil before CloseErrors, and once it is closed
	reportedAt time.Time  // when out last had room
}

// CloseErrors implements raftgroup.Subscription.CloseErrors, which has the contract.
func (s *Subscription) CloseErrors(out chan error) {
	p := s.proposals.pump
	p.late.mu.Lock()
	p.late.out, p.late.reportedAt = out, s.env.Clock.Now()
	p.late.mu.Unlock()
	p.linger()
}

// linger refuses the changes that are sent just after the end, and then closes the program's error channel.
//
// A loop that sends and receives in one goroutine sees the closed commit channel only after it has worked off the
// commits in there. Its sends must return until then. No channel tells when the loop has finished, so linger continues for as
// long as the loop makes progress, and for a grace period after that. A shutdown does not wait for that, because the loop
// may be its caller. linger never blocks and runs on a timer, so it leaves no goroutine behind.
//
// It polls instead of waiting in a receive. So it takes a change only from a sender that is blocked, and a select that
// also watches the end never chooses the send.
func (p *pump) linger() {
	l := &p.late
	l.mu.Lock()
	defer l.mu.Unlock()
	p.refuseBlockedLocked()
	l.isOver = l.isOver || isClosed(p.ended) && p.hasLoopEndedLocked()
	if l.out != nil {
		l.reportLocked(p.env.Clock.Now())
	}
	if l.isOver && l.out == nil {
		return
	}
	l.pause = min(max(2*l.pause, firstPoll), maxLingerPoll)
	if l.timer == nil {
		l.timer = time.AfterFunc(l.pause, p.linger)
	} else {
		l.timer.Reset(l.pause)
	}
}

// refuseBlockedLocked takes the changes whose senders wait.
func (p *pump) refuseBlockedLocked() {
	for l := &p.late; !l.isOver; {
		select {
		case change, open := <-p.changes:
			if open {
				err := p.proposalError(change, neverCommitted(p.whyRefused()))
				l.failed = append(l.failed, p.env.Named(p.cfg.Structure, err))
				p.hasReceived, l.pause, l.taken = true, 0, l.taken+1
			}
			l.isOver = !open || l.taken == maxLateChanges
		default:
			return
		}
	}
}

// reportLocked moves errors into the error channel, and closes it after the last one.
// If nobody reads, the errors that do not fit stay in the channel as one.
func (l *lateSends) reportLocked(now time.Time) {
	for len(l.failed) > 0 && len(l.out) < cap(l.out) {
		l.out <- l.failed[0]
		l.failed, l.reportedAt = l.failed[1:], now
	}
	mayBeRead := len(l.failed) > 0 && now.Sub(l.reportedAt) < errorGrace
	if !l.isOver || mayBeRead {
		return
	}
	if len(l.failed) > 0 {
		select {
		case oldest := <-l.out: // frees a slot
			l.failed = append([]error{oldest}, l.failed...)
		default:
		}
		l.out <- errors.Join(l.failed...)
	}
	close(l.out)
	l.out, l.failed = nil, nil
}

// hasLoopEndedLocked reports whether the program has probably noticed the end, or has had its time for that.
func (p *pump) hasLoopEndedLocked() bool {
	pace := &p.late.pace
	stalled := pace.observe(p.env.Clock.Now(), p.unread())
	endWasAsked, hasMoved := isClosed(p.stop) || p.sealed.Load(), pace.slowest > 0
	mayBeWorking := hasMoved || pace.hadRecentCommit(p.delivered.Load())
	switch {
	case pace.unread > 0 && endWasAsked && !hasMoved:
		return stalled >= askedBacklogPatience
	case pace.unread > 0:
		return stalled >= backlogPatience
	case endWasAsked:
		onlyReads := !mayBeWorking && !p.hasReceived
		return onlyReads || stalled >= askedSendGrace
	case mayBeWorking:
		return stalled >= handlerGrace
	}
	return stalled >= sendGrace
}

// loopPace follows a loop that works off the last commits of a subscription.
type loopPace struct {
	unread  int
	movedAt time.Time     // when unread last changed
	slowest time.Duration // the longest time between two such changes

	delivered   uint64    // pump.delivered when the replica last quiesced
	deliveredBy time.Time // when it first quiesced with that value
}

// noteQuiesced dates the last commit, which saves delivery a look at the clock.
func (p *pump) noteQuiesced() {
	p.late.mu.Lock()
	defer p.late.mu.Unlock()
	if pace, delivered := &p.late.pace, p.delivered.Load(); delivered != pace.delivered {
		pace.delivered, pace.deliveredBy = delivered, p.env.Clock.Now()
	}
}

// hadRecentCommit reports whether a commit may have been delivered within handlerGrace before the last movement, or the end.
func (l *loopPace) hadRecentCommit(delivered uint64) bool {
	return delivered != l.delivered || l.movedAt.Sub(l.deliveredBy) < handlerGrace
}

// observe returns for how long the loop has made no progress, less an allowance for a loop that has been slow.
func (l *loopPace) observe(now time.Time, unread int) (stalled time.Duration) {
	switch {
	case l.movedAt.IsZero():
		l.unread, l.movedAt = unread, now
	case unread != l.unread:
		l.unread, l.movedAt, l.slowest = unread, now, max(l.slowest, now.Sub(l.movedAt))
	}
	return now.Sub(l.movedAt) - 2*l.slowest
}
