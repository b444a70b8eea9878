package eventlog

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

const (
	undecided = eventlogpb.Policy_UNDECIDED
	keep      = eventlogpb.Policy_KEEP
	drop      = eventlogpb.Policy_DROP
)

// retain returns a command that stores a policy. A handle sends KEEP only with DefaultMaxBytes, but the machine
// takes any limit, so these tests can fill a log cheaply.
func retain(r Retention, policy eventlogpb.Policy) *eventlogpb.Command {
	return &eventlogpb.Command{Op: eventlogpb.Command_SET_RETENTION, Retention: r.encode(), Policy: policy}
}

func seek(name string, offset uint64) *eventlogpb.Command {
	return &eventlogpb.Command{Op: eventlogpb.Command_SET_OFFSET, Consumer: &eventlogpb.Consumer{Name: []byte(name), Offset: offset}}
}

func appending(policy eventlogpb.Policy, values ...[]byte) *eventlogpb.Command {
	return &eventlogpb.Command{Op: eventlogpb.Command_APPEND, Values: values, Policy: policy}
}

// keepingModel keeps every event, and compares each with each consumer.
type keepingModel struct{ model }

// unprocessed returns the retained events that a consumer needs, and how many it has lost.
func (m *keepingModel) unprocessed(offset uint64) (needed []record, lost int) {
	for i, r := range m.all {
		if r.offset >= offset && i >= m.dropped {
			needed = append(needed, r)
		} else if r.offset >= offset && offset != Oldest {
			lost++
		}
	}
	return needed, lost
}

func (m *keepingModel) held() (bytes int64) {
	for _, offset := range m.offsets {
		if needed, lost := m.unprocessed(offset); lost == 0 {
			bytes = max(bytes, sizeOf(needed))
		}
	}
	return bytes
}

func (m *keepingModel) trim(now time.Time) {
	for m.expired(now) || sizeOf(m.all[m.dropped:]) > max(m.retention.MaxBytes, m.held()) {
		m.dropped++
	}
}

func TestModelOfALogThatKeeps(t *testing.T) {
	rig.Seeds(t, func(t *testing.T, seed uint64) {
		m := newMachine()
		d := rig.NewDriver[result](t, seed, base.NewReplica(format, m), base.NewReplica(format, newMachine()))
		apply := func(cmd *eventlogpb.Command) result { return d.Apply(1, rig.Must(format.In(base.V6).Command(cmd))(t)) }
		want, refusals := keepingModel{model{offsets: make(map[string]uint64)}}, 0
		for step := range uint64(400) {
			d.Advance(time.Duration(d.IntN(3)) * 100 * time.Millisecond)
			now, name := d.Next.Time, string(rune('a'+d.IntN(3)))
			if want.expired(now.Truncate(time.Second)) {
				want.trim(now)
			}
			switch choice := d.IntN(30); {
			case step == 0 || choice == 0:
				want.retention = Retention{time.Duration(d.IntN(2)) * 3 * time.Second, 200 + d.Int64N(600)}
				rig.Is(t, apply(retain(want.retention, keep)).err, nil)
				want.trim(now)
			case choice == 1:
				d.BeginEpoch(step << 40)
			case choice < 4:
				delete(want.offsets, name)
				apply(&eventlogpb.Command{Op: eventlogpb.Command_DELETE_CONSUMER, Consumer: &eventlogpb.Consumer{Name: []byte(name)}})
			case choice < 10:
				offset := Oldest
				if i := len(want.all) - 1 - d.IntN(10); i >= 0 && choice > 4 {
					offset = want.all[i].offset + d.Uint64N(2) // also the last offset before a gap
				}
				want.offsets[name] = offset
				rig.Is(t, apply(seek(name, offset)).err, nil)
			default:
				event := record{m.next, now.UnixNano(), make([]byte, 1+d.IntN(40))}
				got := apply(appending(undecided, event.value))
				if want.held()+sizeOf([]record{event}) > want.retention.MaxBytes {
					rig.Is(t, got.err, structures.ErrFull)
					refusals++
					break
				}
				rig.Is(t, got.err, nil)
				want.all = append(want.all, event)
				want.trim(now)
			}
			rig.Equal(t, slices.Collect(m.records.between(0, math.MaxUint64)), slices.Collect(slices.Values(want.all[want.dropped:])))
			rig.Equal(t, m.hints.tight.Load(), want.held() > 0 && want.held()+m.retention.MaxBytes/2 > m.retention.MaxBytes)
			for name, offset := range want.offsets {
				needed, lost := want.unprocessed(offset)
				got := m.describe(consumer{name: name, offset: offset}, now)
				rig.Equal(t, []int64{int64(got.Lag), got.Bytes, int64(got.Lost)}, []int64{int64(len(needed)), sizeOf(needed), int64(lost)})
			}
		}
		if refusals == 0 || want.dropped == 0 {
			t.Errorf("%d appends were refused, and %d events dropped", refusals, want.dropped)
		}
	})
}

func TestSwitchToKeeping(t *testing.T) {
	event := []byte("event")
	written := []*eventlogpb.Command{appending(undecided, event, event, event)}
	// The log has dropped the events 1 and 2, and has the default limit again.
	wrapped := append(slices.Clip(written), retain(Retention{MaxBytes: 100}, undecided), retain(Retention{}, undecided))
	switchingSeek := seek("c", Oldest)
	switchingSeek.Policy = keep
	for name, c := range map[string]struct {
		before []*eventlogpb.Command
		offset uint64
		after  []*eventlogpb.Command // instead of an append that brings KEEP
		holds  bool
	}{
		"a consumer that is behind":        {before: wrapped, offset: 3, holds: true},
		"one that has lost events":         {before: wrapped, offset: 2},
		"one at Oldest, nothing dropped":   {before: written, holds: true},
		"one at Oldest, events dropped":    {before: wrapped},
		"one at Oldest, SetRetention":      {before: wrapped, after: []*eventlogpb.Command{retain(Retention{MaxAge: time.Hour}, keep)}},
		"a dormant one that starts":        {before: wrapped, after: []*eventlogpb.Command{appending(keep, event), seek("c", Oldest)}, holds: true},
		"one whose own call switches":      {before: wrapped, after: []*eventlogpb.Command{switchingSeek}, holds: true},
		"no command of version 6":          {before: written, after: written},
		"a chosen limit":                   {before: append(slices.Clip(written), retain(Retention{MaxBytes: 1 << 30}, undecided))},
		"a chosen limit equal to default":  {before: append(slices.Clip(written), retain(Retention{}, drop))},
		"that choice stored late":          {before: written, after: []*eventlogpb.Command{appending(keep, event), appending(drop, event)}},
		"a limit chosen after the switch":  {before: written, after: []*eventlogpb.Command{appending(keep, event), retain(Retention{MaxBytes: 1 << 30}, undecided)}},
		"an age chosen after the switch":   {before: written, after: []*eventlogpb.Command{appending(keep, event), retain(Retention{MaxAge: time.Hour}, undecided)}, holds: true},
		"a chosen limit that is withdrawn": {before: written, after: []*eventlogpb.Command{retain(Retention{}, drop), retain(Retention{}, keep)}, holds: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachine()
			d := rig.NewDriver[result](t, 1, base.NewReplica(format, m), base.NewReplica(format, newMachine()))
			if c.after == nil {
				c.after = []*eventlogpb.Command{appending(keep, event)}
			}
			for _, cmd := range slices.Concat(c.before, []*eventlogpb.Command{seek("c", c.offset)}, c.after, slices.Repeat(written, 40)) { // with restores
				rig.Is(t, d.Apply(1, rig.Must(format.In(base.V6).Command(cmd))(t)).err, nil)
			}
			stored, _ := m.consumers.Get(consumer{name: "c"})
			rig.Equal(t, m.heldBytes() > 0, c.holds)
			rig.Equal(t, m.describe(stored, d.Next.Time).Holds, c.holds)
			rig.Equal(t, stored.offset, c.offset)
		})
	}
}

// The warning must come before the switch too, so that an operator can act while the upgrade is open.
func TestBacklogWarnsAtHalfOfTheLimit(t *testing.T) {
	for policy, warns := range map[eventlogpb.Policy]bool{undecided: true, keep: true, drop: false} {
		m := newMachine()
		for _, cmd := range []*eventlogpb.Command{retain(Retention{}, policy), seek("billing", 1), appending(undecided, nil)} {
			rig.Is(t, m.Apply(copycat.Commit{}, base.Encode(cmd)).err, nil)
		}
		m.records.values.end += DefaultMaxBytes/2 - EventOverhead // only the size counts
		rig.Is(t, m.Backlog(), nil)
		m.records.values.end++
		rig.Equal(t, m.Backlog() != nil, warns)
	}
}
