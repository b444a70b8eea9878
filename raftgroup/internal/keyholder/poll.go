package keyholder

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/crypt"
)

// A rotation is irreversible, and ends the subscribers that lack the new key. So the replica that wants one first
// asks every node that has a session. The check is not in the log, so it needs no feature level. A node that is down
// or answers with an error holds the rotation up, until its sessions expire.

// A blocked rotation polls again after a pause that doubles from the first to the last of these.
const firstKeyPause, lastKeyPause = 500 * time.Millisecond, 4 * time.Second

// keyPoll is a subscription's check that the other subscribers have its primary key.
type keyPoll struct {
	next    time.Time // no poll begins earlier
	pause   time.Duration
	blocked atomic.Pointer[error] // by the last poll; the host reads it
}

// ResetPoll forgets the polls for a key that is no longer wanted.
func (k *Holder) ResetPoll() {
	p := &k.poll
	if !p.next.IsZero() {
		p.next, p.pause = time.Time{}, 0
		p.blocked.Store(nil)
	}
}

func (p *keyPoll) isBlocked() bool { return p.blocked.Load() != nil }

// BeginPoll keeps further polls back while one may still ask so many nodes, one after the other.
func (k *Holder) BeginPoll(now time.Time, nodes int, callTimeout time.Duration) {
	p := &k.poll
	p.next = now.Add(time.Duration(nodes+1) * callTimeout)
}

// EndPoll takes the obstacles that a poll has found, by node, and reports whether all of nodes have the key.
func (k *Holder) EndPoll(now time.Time, key crypt.Key, nodes []id.Node, found map[id.Node]string) bool {
	p := &k.poll
	p.next = now
	var obstacles []string
	for _, node := range nodes {
		switch obstacle, asked := found[node]; {
		case !asked: // it has subscribed meanwhile
			return false
		case obstacle != "":
			obstacles = append(obstacles, fmt.Sprintf("node %s %s", node, obstacle))
		}
	}
	if len(obstacles) == 0 {
		p.blocked.Store(nil)
		return true
	}
	p.pause = min(max(2*p.pause, firstKeyPause), lastKeyPause)
	p.next = now.Add(p.pause)
	p.blocked.Store(new(key.Blocked(obstacles)))
	return false
}

// SkipPoll records that a poll could not begin, so that the next attempt comes soon.
func (k *Holder) SkipPoll() { k.proposing.Dropped() }

// Blocked returns why the last poll has held up the rotation, or nil. It is safe for concurrent use.
func (k *Holder) Blocked() error {
	if err := k.poll.blocked.Load(); err != nil {
		return *err
	}
	return nil
}

// NextPoll returns the earliest time for another poll.
func (k *Holder) NextPoll() time.Time { return k.poll.next }
