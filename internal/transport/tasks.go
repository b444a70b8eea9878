package transport

import "time"

// Searches (search.go) and checks (blackhole.go) are the tasks that look for a better path to a peer. An overdue answer
// starts them, and each costs a dozen handshakes. On busy nodes those delay other answers, which would start further
// tasks. These rules end that loop:
//
//   - The handshakes of a task are not watched, so they start no task (connectAside).
//   - A check looks for the loss of large packets, so it waits until the peer has answered a search's small ones.
//   - A peer that answers late is busy. The pause between its tasks doubles, and each tries only one relay. One answer
//     in time ends that, so a link that is cut after an overload is bypassed as soon as any other.
//   - A node runs a bounded number of tasks, and starts none beside one that nobody answers (taskqueue.go).

// maxDoublings bounds the pause between two tasks to eight times the shortest one.
const maxDoublings = 3

// task is the state of a peer's searches, or of its checks. One runs at a time. The peer's mu guards it.
type task struct {
	running   bool      // or waits for its turn
	wantedAt  time.Time // when it last began to run or wait
	endedAt   time.Time
	doublings int // of the pause after endedAt
}

// answer is a peer's last answer to a ping or a handshake. The peer's mu guards it.
type answer struct {
	at     time.Time
	inTime bool // it came too soon to start a search
}

// onAnswer records that the peer has answered a ping or a handshake.
func (p *peer) onAnswer(inTime bool) {
	p.mu.Lock()
	r := &p.route
	r.lastAnswer = answer{at: time.Now(), inTime: inTime}
	if inTime {
		r.searches.doublings, r.checks.doublings = 0, 0
	}
	p.mu.Unlock()
	if inTime {
		p.t.tasks.onAnswerInTime()
	}
}

// isBusy reports whether the peer's last answer was late, or it has not answered since all nodes were late. A peer
// that then stays silent for as long as a connection may is not busy, but cut off or down.
func (p *peer) isBusy() bool {
	lull, limit := p.t.tasks.lastLull(), p.t.cfg.StallTimeout
	p.mu.Lock()
	defer p.mu.Unlock()
	last := p.route.lastAnswer
	wasLate := !last.inTime && time.Since(last.at) < limit
	sharesLull := last.at.Before(lull.began) && time.Since(lull.ended) < limit
	return wasLate || sharesLull
}

// ignoresSearch reports whether the direct link has brought no answer for as long as a stall takes, despite a search.
func (p *peer) ignoresSearch() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := &p.route
	usesLink := r.via == direct && r.remedy != suspended
	wasSought := !r.hasNoRelay && r.searches.wantedAt.After(r.lastAnswer.at)
	return usesLink && wasSought && time.Since(r.lastAnswer.at) >= p.stallLimit()
}

// begin runs f on a goroutine, unless the task runs or pauses. pause is the shortest one.
func (p *peer) begin(k *task, pause time.Duration, f func()) {
	p.mu.Lock()
	start := p.t.cfg.Relays != nil && !k.running && time.Since(k.endedAt) >= pause<<k.doublings
	if start {
		k.running, k.wantedAt = true, time.Now()
	}
	p.mu.Unlock()
	if !start {
		return
	}
	p.t.spawn(func() {
		ran := p.runInTurn(f)
		isBusy := p.isBusy()
		p.mu.Lock()
		defer p.mu.Unlock()
		k.running = false
		switch {
		case ran && isBusy:
			k.endedAt, k.doublings = time.Now(), min(k.doublings+1, maxDoublings)
		case ran:
			k.endedAt, k.doublings = time.Now(), 0
		}
	})
}

// runInTurn runs f when the node's queue lets it. It skips f if the peer has recovered meanwhile.
func (p *peer) runInTurn(f func()) (ran bool) {
	t, queued := p.t, time.Now()
	turn, mustWait := t.tasks.join(p.node, t.cfg.NonVoting != nil && t.cfg.NonVoting(p.node), p.patience())
	defer t.tasks.leave(turn)
	if mustWait {
		select {
		case <-turn.granted:
		case <-t.ctx.Done():
			return false
		}
		if p.hasAnsweredSince(queued) && !p.needsCheck() {
			return false
		}
	}
	f()
	return true
}

func (p *peer) hasAnsweredSince(then time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.route.lastAnswer.at.After(then)
}
