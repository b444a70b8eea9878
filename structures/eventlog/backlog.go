package eventlog

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

// hints tell a handle, without the replica's lock, whether a write needs more than a proposal. They are not replicated.
type hints struct {
	undecided    atomic.Bool // the log has the default limit, and no policy yet
	hasConsumers atomic.Bool
	tight        atomic.Bool // consumers hold back more than half of the limit
	tooWide      atomic.Bool // see machine.needsNarrowing
}

func (m *machine) updateHints() {
	m.hints.undecided.Store(m.isUndecided())
	m.hints.hasConsumers.Store(m.consumers.Len() > 0)
	m.hints.tight.Store(!m.hasRoom(m.retention.MaxBytes / 2))
	m.hints.tooWide.Store(m.needsNarrowing())
}

// isUndecided takes a stored limit that equals the default as not chosen, because older builds store both alike.
func (m *machine) isUndecided() bool {
	return m.policy == eventlogpb.Policy_UNDECIDED && m.retention.MaxBytes == DefaultMaxBytes
}

// mayKeep reports whether the log keeps unprocessed events, or will once the upgrade is final.
func (m *machine) mayKeep() bool { return m.policy == eventlogpb.Policy_KEEP || m.isUndecided() }

// adopt stores the policy that has come with a command, unless that would withdraw a chosen limit.
//
// The switch to KEEP must not stop a log that is full. A consumer that has lost events holds nothing back anyway. One
// that is stored at Oldest may have lost any event that the log has dropped, so it becomes dormant.
func (m *machine) adopt(policy eventlogpb.Policy) {
	switch {
	case policy == eventlogpb.Policy_DROP:
		m.policy = policy
	case policy == eventlogpb.Policy_KEEP && m.isUndecided():
		m.policy = policy
		hasDropped := m.gaps.Rank(m.oldest()) > 1
		for c, ok := m.byOffset.Min(); ok && hasDropped && c.offset == Oldest; c, ok = m.byOffset.Min() {
			c.dormant = true
			m.putConsumer(c)
		}
	}
}

// lag returns how many of the events that c has not processed are retained, and how many are dropped.
func (m *machine) lag(c consumer) (retained, lost uint64) {
	all := uint64(m.records.Len())
	if c.offset == Oldest {
		return all, 0
	}
	behind := m.gaps.Rank(m.next) - m.gaps.Rank(c.offset)
	return min(behind, all), behind - min(behind, all)
}

// slowest returns the consumer that is furthest behind without having lost an event, and its unprocessed bytes.
// Those are 0 if there is no such consumer.
func (m *machine) slowest() (c consumer, bytes int64) {
	c, found := m.byOffset.Min()
	if _, lost := m.lag(c); lost > 0 {
		c, found = m.firstWithoutLoss()
	}
	if !found {
		return consumer{}, 0
	}
	retained, _ := m.lag(c)
	return c, m.records.sizeOfLast(retained)
}

// firstWithoutLoss searches from behind the last dropped event. A gap may lie between that and the oldest one.
func (m *machine) firstWithoutLoss() (first consumer, found bool) {
	lastDropped := m.gaps.Number(m.gaps.Rank(m.oldest()) - 1)
	m.byOffset.AscendGreaterOrEqual(consumer{offset: lastDropped + 1}, func(c consumer) bool {
		first, found = c, true
		return false
	})
	return first, found
}

// heldBytes returns the size of the events that the limit of bytes must not drop.
func (m *machine) heldBytes() (bytes int64) {
	if m.policy == eventlogpb.Policy_KEEP {
		_, bytes = m.slowest()
	}
	return bytes
}

// hasRoom reports whether the log can take more bytes without dropping an event that is held back.
func (m *machine) hasRoom(bytes int64) bool {
	if m.records.size()+bytes <= m.retention.MaxBytes {
		return true
	}
	held := m.heldBytes()
	return held == 0 || held+bytes <= m.retention.MaxBytes
}

func (m *machine) fullError() error {
	c, bytes := m.slowest()
	return &FullError{Consumer: c.name, Bytes: bytes}
}

// Backlog implements base.Consumed.
func (m *machine) Backlog() error {
	c, bytes := m.slowest()
	if !m.mayKeep() || bytes <= m.nominalBytes()/2 {
		return nil
	}
	return fmt.Errorf("consumer %q has not processed %d MiB of the event log, which is full at %d MiB", c.name, bytes>>20, m.retention.MaxBytes>>20)
}

// ConsumerGauges implements base.Consumed.
func (m *machine) ConsumerGauges(report func(g base.Gauge, consumer string, n int)) {
	now := time.Now()
	for c := range m.consumers.Ascend {
		s := m.describe(c, now)
		report(base.GaugeConsumerLag, c.name, int(s.Lag))
		report(base.GaugeConsumerAge, c.name, int(s.Age/time.Second))
		report(base.GaugeConsumerLost, c.name, int(s.Lost))
	}
}

// Gauges reports to the node's metrics.
func (m *machine) Gauges(report func(base.Gauge, int)) {
	report(base.GaugeLogEvents, m.records.Len())
	report(base.GaugeLogBytes, int(m.records.size()))
}
