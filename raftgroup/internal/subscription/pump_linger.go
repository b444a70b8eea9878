package subscription

import (
	"time"

	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

const (
	// sendGrace is how long a program may take to notice the end of its subscription, and still send.
	sendGrace = time.Second
	// shutdownSendGrace takes its place at a shutdown, which waits for it.
	shutdownSendGrace = sendGrace / 2
	// backlogPatience is how long a loop with unread commits may make no progress. It also bounds the whole wait at a shutdown.
	backlogPatience = 5 * time.Second
	// maxLateChanges bounds the changes that are taken after the end, whose errors nobody may read.
	// It is two for each commit that a handle can have unread.
	maxLateChanges = 512
	// maxLingerPoll is the longest pause between two looks at the channel.
	maxLingerPoll = 20 * time.Millisecond
)

// linger refuses the changes that are sent just after the end, while the error channel is still open.
//
// A loop that sends and receives in one goroutine sees the closed commit channel only after it has worked off the
// commits in there. Its sends must return until then. No channel tells when the loop has finished, so linger waits for as
// long as the loop makes progress, and for a grace period after that.
//
// It polls instead of waiting in a receive. So it takes a change only from a sender that is blocked, and a select that
// also watches the end never chooses the send.
func (p *pump) linger() {
	var pace loopPace
	for pause, taken := firstPoll, 0; taken < maxLateChanges; {
		select {
		case change, ok := <-p.changes:
			if !ok {
				return
			}
			p.refuse(grouplog.Proposal{Payload: change}, neverCommitted(p.whyRefused()))
			p.hasReceived, pause, taken = true, firstPoll, taken+1
			continue
		default:
		}
		if isClosed(p.ended) && p.hasLoopEnded(&pace) {
			return
		}
		time.Sleep(pause)
		pause = min(2*pause, maxLingerPoll)
	}
}

// hasLoopEnded reports whether the program has probably noticed the end, or has had its time for that.
func (p *pump) hasLoopEnded(pace *loopPace) bool {
	isShut := isClosed(p.stop)
	pace.observe(p.env.Clock.Now(), p.unread(), isShut)
	endWasAsked, onlyReads := isShut || p.sealed.Load(), !p.hasReceived && pace.unread == 0
	return endWasAsked && onlyReads || pace.isOverdue()
}

// loopPace follows a loop that works off the last commits of a subscription.
type loopPace struct {
	now     time.Time // of the last observation
	unread  int
	movedAt time.Time     // when unread last changed
	slowest time.Duration // the longest time between two such changes
	shutAt  time.Time     // zero unless the host shuts down
}

func (l *loopPace) observe(now time.Time, unread int, isShut bool) {
	switch l.now = now; {
	case l.movedAt.IsZero():
		l.unread, l.movedAt = unread, now
	case unread != l.unread:
		l.unread, l.movedAt, l.slowest = unread, now, max(l.slowest, now.Sub(l.movedAt))
	}
	if isShut && l.shutAt.IsZero() {
		l.shutAt = now
	}
}

// isOverdue reports whether the loop has made no progress for too long. A slow loop gets more time for its last commit.
func (l *loopPace) isOverdue() bool {
	stalled := l.now.Sub(l.movedAt) - 2*l.slowest
	switch {
	case !l.shutAt.IsZero():
		return stalled >= shutdownSendGrace || l.now.Sub(l.shutAt) >= backlogPatience
	case l.unread > 0:
		return stalled >= backlogPatience
	}
	return stalled >= sendGrace
}
