package subscription

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// commitBuffer bounds what lies in a commit channel in number. It lets a
	// consumer and its delivery run without a switch of goroutines for each commit.
	commitBuffer = 64
	// maxCommitBytes bounds it in bytes. 64 commits of 64 KiB are enough for both to
	// run on; what lies there is a copy for one subscription alone, and a
	// consumer that never reads keeps it for good.
	maxCommitBytes = 4 << 20
	// A channel does not tell that something was taken from it. So where bytes
	// are what is short, the delivery looks again, after a pause that grows from
	// firstPoll (4 MiB per millisecond is more than memory gives) to lastPoll
	// (ten looks a second for a consumer that does not read cost nothing).
	firstPoll = time.Millisecond
	lastPoll  = 100 * time.Millisecond
)

// minDeliveryShare lets a whole batch wait in the commit channel.
const minDeliveryShare = 256 << 10

// applyShare divides the subscription's share of Config.MaxUndelivered between the commit channel and read-ahead.
// The shares are equal because a channel does not report when its reader frees bytes.
func (d *deliverer) applyShare() {
	if env := d.delivery.env; env.MaxUndelivered > 0 {
		share := uint64(max(env.MaxUndelivered/max(env.Subscriptions.Load(), 1), minDeliveryShare))
		d.delivery.commits.limit = min(share/5*4, maxCommitBytes)
		d.cursor.ReadAhead = d.delivery.commits.limit / 4
	}
}

// channelBytes knows how many bytes lie in a commit channel. The delivery is the
// channel's only sender, so what lies there is the last that was sent.
type channelBytes struct {
	ch     chan []byte           // of at most commitBuffer places
	limit  uint64                // at most maxCommitBytes
	count  atomic.Uint64         // of commits sent; anyone may read it
	total  uint64                // of their bytes
	before *[commitBuffer]uint64 // total as it was before each of the last commits; a ring
}

func newChannelBytes(ch chan []byte) channelBytes {
	return channelBytes{ch: ch, limit: maxCommitBytes, before: new([commitBuffer]uint64)}
}

// fits reports whether a commit of so many bytes may be sent: one that is
// larger than all the room goes alone.
func (c *channelBytes) fits(size int) bool {
	if c.ofLast(commitBuffer)+uint64(size) <= c.limit {
		return true // without a look at the channel, whose memory the consumer's processor writes to
	}
	n := len(c.ch)
	return n == 0 || c.ofLast(n)+uint64(size) <= c.limit
}

// ofLast returns the bytes of the last n commits, from 1 to commitBuffer.
func (c *channelBytes) ofLast(n int) uint64 {
	return c.total - c.before[(c.count.Load()-uint64(n))%commitBuffer]
}

// sent notes that a commit was sent.
func (c *channelBytes) sent(size int) {
	c.before[(c.count.Add(1)-1)%commitBuffer] = c.total
	c.total += uint64(size)
}

// commitChannel sends to the consumer. It belongs to whoever has the deliverer.
type commitChannel struct {
	*link
	channelBytes
	slowTimer *time.Timer
}

// sendCommit hands over one commit or nil, and warns about a consumer that
// does not read. False: the host shuts down.
func (c *commitChannel) sendCommit(p []byte) bool { return c.trySend(p) || c.awaitSend(p) }

// awaitSend is sendCommit when there is no room.
func (c *commitChannel) awaitSend(p []byte) bool {
	if !c.fits(len(p)) {
		runtime.Gosched() // a fast consumer empties a small share long before the first poll
	}
	slow := c.startSlowTimer()
	defer slow.Stop()
	defer c.obstacles.consumerResumed()
	for pause := firstPoll; ; pause = min(2*pause, lastPoll) {
		to, again := c.ch, (<-chan time.Time)(nil)
		if !c.fits(len(p)) {
			to, again = nil, time.After(pause)
		}
		select {
		case to <- p:
			c.sent(len(p))
			return true
		case <-again:
		case <-c.stop:
			return false
		case <-slow.C:
			c.report(fmt.Errorf("structure %s: %w for %s", c.cfg.Structure, api.ErrSlowConsumer, c.cfg.SlowConsumerAfter))
		}
	}
}

// trySend hands over one commit if there is room for it.
func (c *commitChannel) trySend(p []byte) bool {
	if !c.fits(len(p)) {
		return false
	}
	select {
	case c.ch <- p:
		c.sent(len(p))
		return true
	default:
		return false
	}
}

// startSlowTimer starts the delivery's one timer: a full commit channel is no
// rare thing, and each of them would cost a timer.
func (c *commitChannel) startSlowTimer() *time.Timer {
	if c.slowTimer == nil {
		c.slowTimer = time.NewTimer(c.cfg.SlowConsumerAfter)
	} else {
		c.slowTimer.Reset(c.cfg.SlowConsumerAfter)
	}
	return c.slowTimer
}

// Receipt describes a commit channel at one moment. A nil counts like a commit.
type Receipt struct {
	// Current says that Sent covers everything that was committed before the subscription began.
	Current bool
	// Sent commits were put into the channel, and at least Received of them were taken out.
	Sent, Received int64
	// SnapshotDue says that the consumer has yet to call the SnapshotConsumer.
	SnapshotDue bool
	// SnapshotBytes is the size of what that last returned.
	SnapshotBytes int64
}

// Receipt describes the commit channel, for any goroutine. Delivery reaches the entry that opened the session only after
// it has sent all earlier commits. The order of the reads keeps Sent from being too low, and Received from being too high.
func (s *Subscription) Receipt() Receipt {
	dl := &s.delivery
	session := dl.session.Load()
	current := session != 0 && dl.deliveredIndex.Load() >= session
	sent := int64(dl.commits.count.Load())
	return Receipt{
		Current: current, Sent: sent, Received: max(sent-int64(len(dl.commits.ch)), 0),
		SnapshotDue: dl.outstanding() != nil, SnapshotBytes: dl.servedBytes.Load(),
	}
}
