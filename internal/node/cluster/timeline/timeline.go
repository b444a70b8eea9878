// Package timeline records which promotion a node has followed, and keeps the nodes of different timelines apart.
//
// A node enters a timeline in one of two ways. A node that takes part in the promotion enters when the catalog has
// been rebuilt. Any other node is behind from the moment it hears of the higher number: it takes no messages and
// makes no calls until package promotion has compared its replicas with that timeline's catalog.
// docs/design/promotion.md has the whole design.
package timeline

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
	"github.com/copycat-replication/copycat/internal/sys/pace"
	"github.com/copycat-replication/copycat/internal/sys/wakeup"
)

const (
	// epoch is the start of 2000, in Unix seconds. Timelines count seconds from there.
	epoch = 946_684_800
	// maxSeconds leaves room for the promotions that follow one with a clock far ahead.
	maxSeconds = 1<<31 - 1<<26
	// maxHistory bounds the timelines that a node remembers.
	maxHistory = 32
	// maxSuspects bounds the nodes that wait to be asked for their timeline.
	maxSuspects = 16

	behindPause = 20 * time.Millisecond
)

// ErrBehind says that a node has heard of a promotion, and has not yet followed it.
var ErrBehind = errors.New("another data center was promoted, and this node has not reached its catalog yet")

// Next draws the number of a promotion. It follows the clock, so that the later of two promotions wins although
// neither knew of the other. It is above the highest known number in any case, by step+1 pairs. The lowest bit
// tells the two sites apart.
func Next(known uint32, now time.Time, step uint8, secondSite bool) uint32 {
	seconds := uint32(min(max(now.Unix()-epoch, 2), maxSeconds))
	number := (catalog.FirstTimeline + seconds) &^ 1
	if number <= known {
		number = known&^1 + 2*(1+uint32(step))
	}
	if secondSite {
		number++
	}
	return number
}

// Floor returns the number that a recovery must exceed on a node in a timeline. With a lower one, the recovered
// group would look like one that an abandoned promotion has rebuilt.
func Floor(life id.Incarnation, timeline uint32) uint32 {
	if catalog.Predates(life, timeline) {
		return timeline
	}
	return life.Recovery
}

// History lists a timeline behind those from which it descends. It is empty in a cluster that was never promoted.
type History []uint32

// Last returns the timeline itself, or zero.
func (h History) Last() uint32 {
	if len(h) == 0 {
		return 0
	}
	return h[len(h)-1]
}

// Then returns the history of a promotion that follows h.
func (h History) Then(number uint32) History {
	return append(slices.Clone(h[max(len(h)+1-maxHistory, 0):]), number)
}

// Abandons reports whether a timeline is certainly no ancestor of h's.
func (h History) Abandons(number uint32) bool {
	forgotten := len(h) == maxHistory && number < h[0]
	return number != 0 && !forgotten && !slices.Contains(h, number)
}

// Tracker is one node's timeline. It is safe for concurrent use.
type Tracker struct {
	dir  *datadir.Dir
	news chan struct{} // of capacity 1

	entering iolock.Mutex // held while current is stored
	current  atomic.Uint32
	heard    atomic.Uint32           // the highest timeline that another node has claimed
	teller   atomic.Pointer[id.Node] // the last node that has claimed it
	part     atomic.Pointer[participation]

	mu       sync.Mutex
	suspects []id.Node
}

// Open reads a node's timeline.
func Open(dir *datadir.Dir) *Tracker {
	t := &Tracker{dir: dir, news: make(chan struct{}, 1)}
	t.current.Store(t.History().Last())
	return t
}

// History returns that of the node's timeline.
func (t *Tracker) History() History { return t.dir.Identity().Timelines }

// Current returns the node's timeline.
func (t *Tracker) Current() uint32 { return t.current.Load() }

// Highest returns the highest timeline that the node has heard of, or has agreed to begin.
func (t *Tracker) Highest() uint32 {
	return max(t.current.Load(), t.heard.Load(), History(t.dir.Identity().Promotion).Last())
}

// Behind reports whether the node has heard of a timeline that it has yet to follow.
func (t *Tracker) Behind() bool { return t.heard.Load() > t.current.Load() }

// Await returns when the node is not behind.
func (t *Tracker) Await(ctx context.Context) error {
	for t.Behind() {
		if err := pace.Sleep(ctx, behindPause); err != nil {
			return errors.Join(ErrBehind, err)
		}
	}
	return nil
}

// Hear takes note that another node is in a timeline. It may write node.json.
func (t *Tracker) Hear(from id.Node, number uint32) {
	if number <= t.Current() || t.EnterOwn(number) == nil {
		return
	}
	if p := t.part.Load(); p.isActive() && number < p.Number {
		return // the promotion that is running here outranks it
	}
	for heard := t.heard.Load(); number > heard && !t.heard.CompareAndSwap(heard, number); {
		heard = t.heard.Load()
	}
	if number == t.heard.Load() {
		t.teller.Store(&from)
	}
	t.Suspect(from)
}

// Teller returns the last node that has claimed the timeline which this one has yet to follow. It is zero unless Behind.
func (t *Tracker) Teller() id.Node {
	if teller := t.teller.Load(); teller != nil && t.Behind() {
		return *teller
	}
	return id.Node{}
}

// Suspect has a node asked for its timeline soon. It does not block.
func (t *Tracker) Suspect(node id.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.suspects) < maxSuspects && !slices.Contains(t.suspects, node) {
		t.suspects = append(t.suspects, node)
		wakeup.Send(t.news)
	}
}

// News receives a value after a call of Suspect.
func (t *Tracker) News() <-chan struct{} { return t.news }

// TakeSuspects returns the nodes that Suspect was given since the last call.
func (t *Tracker) TakeSuspects() (nodes []id.Node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	nodes, t.suspects = t.suspects, nil
	return nodes
}

// Enter stores a timeline that is later than the node's, with the fork that it ends, if any. The caller has set
// aside the replicas that it abandons.
func (t *Tracker) Enter(h History, fork *datadir.Fork) error {
	t.entering.Lock()
	defer t.entering.Unlock()
	if h.Last() <= t.Current() {
		return nil
	}
	err := t.dir.Change(func(i *datadir.Identity) {
		if History(i.Promotion).Last() != h.Last() {
			i.PairedSince = 0 // the node has been away
		}
		i.Timelines = h
		i.Promotion = nil
		i.Fork = cmp.Or(fork, i.Fork)
	})
	if err == nil {
		t.current.Store(h.Last())
	}
	return err
}
