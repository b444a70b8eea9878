package subscription

import (
	"sync"
	"time"
)

const (
	// loopPatience is how long a loop may take no commit after the end, before its sends are no longer taken.
	loopPatience = 5 * time.Second
	// maxLateChanges bounds the changes that are taken after the end, whose errors nobody may read.
	// It is two for each commit that a handle can have unread.
	maxLateChanges = 512
	// maxLingerPoll is the longest pause between two looks at the channel.
	maxLingerPoll = 20 * time.Millisecond
)

// lateSends is the state of linger.
type lateSends struct {
	mu      sync.Mutex
	timer   *time.Timer
	pause   time.Duration
	backlog int       // of the loop, at movedAt
	movedAt time.Time // the end, or the loop's last progress since; zero before the end
	taken   int
	isOver  bool // no send is taken any more
	errs    lastErrors
}

// CloseErrors implements raftgroup.Subscription.CloseErrors, which has the contract.
func (s *Subscription) CloseErrors(out chan error, unread []error) {
	p := s.proposals.pump
	p.late.mu.Lock()
	p.late.errs = lastErrors{out: out, queue: append(unread, p.late.errs.queue...)}
	p.late.mu.Unlock()
	p.linger()
}

// linger refuses the changes that are sent after the end, until the program closes the propose channel or its loop has
// taken no commit for loopPatience. It then closes the program's error channel.
//
// A loop that sends and receives in one goroutine sees the closed commit channel only after it has worked off the
// commits in there. Its sends must return until then. No channel tells when the loop has finished its last commit, or has
// stopped, so only a time limit can end the wait. A shutdown does not wait for it, because the loop may be its caller.
// linger never blocks and runs on a timer, so it leaves no goroutine behind.
//
// It polls instead of waiting in a receive. So it takes a change only from a sender that is blocked, and a select that
// also watches the end never chooses the send.
func (p *pump) linger() {
	l := &p.late
	l.mu.Lock()
	defer l.mu.Unlock()
	now := p.env.Clock.Now()
	p.refuseBlockedLocked()
	if !l.isOver && isClosed(p.ended) {
		l.noteBacklogLocked(p.backlog(), now)
		l.isOver = now.Sub(l.movedAt) >= loopPatience
	}
	if l.errs.out != nil {
		if mayBeRead := l.errs.pass(now); l.isOver && !mayBeRead {
			l.errs.close()
			return
		}
	} else if l.isOver {
		return // CloseErrors calls again, or has done so
	}
	l.pause = min(max(2*l.pause, firstPoll), maxLingerPoll)
	if l.timer == nil {
		l.timer = time.AfterFunc(l.pause, p.linger)
	} else {
		l.timer.Reset(l.pause)
	}
}

func (l *lateSends) noteBacklogLocked(backlog int, now time.Time) {
	if l.movedAt.IsZero() || backlog != l.backlog {
		l.backlog, l.movedAt = backlog, now
	}
}

// refuseBlockedLocked takes the changes whose senders wait.
func (p *pump) refuseBlockedLocked() {
	for l := &p.late; !l.isOver; {
		select {
		case change, open := <-p.changes:
			if open {
				err := p.proposalError(change, neverCommitted(p.whyRefused()))
				l.errs.queue = append(l.errs.queue, p.env.Named(p.cfg.Structure, err))
				l.pause, l.taken = 0, l.taken+1
			}
			l.isOver = !open || l.taken == maxLateChanges
		default:
			return
		}
	}
}
