package kvstate

import (
	"math"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
)

// A put must not wait for a reservation until its key or its lease expires. So a refusal says how much time is left,
// and the writer overtakes before then: it repeats the command under the ticket of the oldest reservation in its
// way. No reservation refuses that, and applying it ends that one, whose transaction would conflict anyway.

// Urgency tells a refused writer when and how to overtake. It is zero if the command can wait indefinitely.
type Urgency struct {
	Left   time.Duration // until the first expiry that the command depends on
	Ticket uint64
}

func (m *Machine) urgency(c copycat.Commit, writes []*kvpb.Write) Urgency {
	first := int64(math.MaxInt64)
	noteLease := func(id uint64) {
		if l, ok := m.Leases.Get(id); ok && l.Keeper == 0 { // KeepAlive does not wait for reservations
			first = min(first, l.Expires)
		}
	}
	for _, w := range writes {
		if w.Type != kvpb.Write_PUT {
			continue
		}
		noteLease(w.Lease)
		if record := m.Entries.Get(string(w.Key)); record != Absent {
			old := record.Meta()
			if noteLease(old.Lease); old.Expires != 0 {
				first = min(first, old.Expires)
			}
		}
	}
	if first == math.MaxInt64 {
		return Urgency{}
	}
	written := func(s Span) bool {
		return slices.ContainsFunc(writes, func(w *kvpb.Write) bool { return touches(w, s) })
	}
	oldest := slices.IndexFunc(m.reservations, func(r reservation) bool { return slices.ContainsFunc(r.spans, written) })
	if oldest < 0 {
		return Urgency{}
	}
	return Urgency{time.Duration(first - c.Time.UnixNano()), m.reservations[oldest].stored.Ticket}
}
