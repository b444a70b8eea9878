package eventlog

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/eventlogpb"
)

const (
	// DefaultMaxBytes is the size limit of a new log.
	DefaultMaxBytes = 256 << 20
	// EventOverhead is what each event counts toward MaxBytes beside its encoded value.
	EventOverhead = 64

	// longestAge keeps deadlines within the range of Unix nanoseconds.
	longestAge = 100 * 365 * 24 * time.Hour
)

// Retention says when the log drops its oldest events. A limit that is not zero drops them whether or not the
// consumers have processed them.
type Retention struct {
	// MaxAge is measured in log time, and enforced once a second. It is at most 100 years. A new log has none.
	MaxAge time.Duration
	// MaxBytes bounds the size of all events. Zero means DefaultMaxBytes, at which the log drops only what every named
	// consumer has processed, and otherwise makes Append wait. That needs feature level 6. A consumer that has already
	// lost events holds nothing back. While a new or rewound consumer catches up, such a log may grow by half.
	MaxBytes int64
}

func (r Retention) check() error {
	if r.MaxAge < 0 || r.MaxAge > longestAge {
		return fmt.Errorf("%w: MaxAge %s is not between 0 and 100 years", structures.ErrInvalid, r.MaxAge)
	}
	if r.MaxBytes != 0 && r.MaxBytes < EventOverhead {
		return fmt.Errorf("%w: MaxBytes %d is less than %d", structures.ErrInvalid, r.MaxBytes, EventOverhead)
	}
	return nil
}

// with returns r with the limits that are not zero in named.
func (r Retention) with(named Retention) Retention {
	return Retention{cmp.Or(named.MaxAge, r.MaxAge), cmp.Or(named.MaxBytes, r.MaxBytes)}
}

func (r Retention) encode() *eventlogpb.Retention {
	return &eventlogpb.Retention{MaxAgeNanos: int64(r.MaxAge), MaxBytes: cmp.Or(r.MaxBytes, DefaultMaxBytes)}
}

func decodeRetention(r *eventlogpb.Retention) Retention {
	return Retention{time.Duration(r.GetMaxAgeNanos()), r.GetMaxBytes()}
}

// SetRetention replaces both limits, for all handles, and drops the events outside them at once. A zero
// limit becomes that of a new log.
func (l *Log[T]) SetRetention(ctx context.Context, r Retention) error {
	var policy eventlogpb.Policy // any other limit shows by itself that it is chosen
	switch r.MaxBytes {
	case 0:
		policy, r.MaxBytes = eventlogpb.Policy_KEEP, l.keepingLimit(ctx)
	case DefaultMaxBytes:
		policy = eventlogpb.Policy_DROP
	}
	_, err := l.propose(ctx, base.V1, eventlogpb.Command{Op: eventlogpb.Command_SET_RETENTION, Retention: r.encode()}, policy)
	if err == nil {
		l.unstoredChoice.Store(policy == eventlogpb.Policy_DROP && !l.hasPolicy(policy))
	}
	return l.handle.Wrap("set retention", err)
}

// duePolicy returns the policy that the handle's next command should store, if any.
func (l *Log[T]) duePolicy(hasConsumers bool) eventlogpb.Policy {
	switch {
	case l.unstoredChoice.Load():
		return eventlogpb.Policy_DROP
	case hasConsumers && l.hints.undecided.Load():
		return eventlogpb.Policy_KEEP
	}
	return eventlogpb.Policy_UNDECIDED
}

func (l *Log[T]) hasPolicy(policy eventlogpb.Policy) bool {
	return l.holds(func() bool { return l.machine.policy == policy })
}

// chosenRetention returns the argument of SetRetention that would change nothing. It runs inside a View.
func (l *Log[T]) chosenRetention() Retention {
	r := l.machine.retention
	r.MaxBytes = l.machine.nominalBytes()
	if r.MaxBytes == DefaultMaxBytes && l.machine.mayKeep() && !l.unstoredChoice.Load() {
		r.MaxBytes = 0
	}
	return r
}

// raising returns the named limits that drop no more than those of r. A limit that r lacks cannot be raised.
func (r Retention) raising(named Retention) Retention {
	if r.MaxAge == 0 || named.MaxAge < r.MaxAge {
		named.MaxAge = 0
	}
	if r.MaxBytes == 0 || named.MaxBytes < r.MaxBytes {
		named.MaxBytes = 0
	}
	return named
}

// admit returns the named limits that Open may store, and warns of the others.
func (l *Log[T]) admit(named Retention) (Retention, error) {
	var stored Retention
	var unused bool
	if err := l.handle.View(func() { stored, unused = l.chosenRetention(), l.machine.next == 1 }); err != nil || unused {
		return named, err
	}
	admitted := stored.raising(named)
	if admitted != named {
		l.handle.Logger().Warn("Open does not add or lower a limit of a log that has had events; call SetRetention for that",
			"option", named, "retention", stored.with(admitted))
	}
	return admitted, nil
}

// configure stores the limits of Open, and that DefaultMaxBytes is a choice if it is named.
func (l *Log[T]) configure(ctx context.Context, named Retention) error {
	named, err := l.admit(named)
	if err != nil {
		return err
	}
	if err := l.updateRetention(ctx, named); err != nil || named.MaxBytes != DefaultMaxBytes || l.hasPolicy(eventlogpb.Policy_DROP) {
		return err
	}
	l.unstoredChoice.Store(true)
	if !l.handle.TryUpgrade(ctx, base.V6, "a chosen Retention.MaxBytes (automatic)") {
		return nil
	}
	_, err = l.propose(ctx, base.V6, eventlogpb.Command{Op: eventlogpb.Command_UPDATE_RETENTION, Named: &eventlogpb.Retention{}}, eventlogpb.Policy_DROP)
	return err
}

// updateRetention stores the limits that are not zero in named, and keeps the others.
//
// Only format version 2 can do that in one command. It raises the feature level, so it is used only where events are
// at stake. Version 1 writes both limits and may overwrite a concurrent change. The command therefore says
// what it names, and its proposer restores the rest: see machine.intended.
func (l *Log[T]) updateRetention(ctx context.Context, named Retention) error {
	var stored, intended Retention
	var empty bool
	err := l.handle.View(func() {
		stored, intended, empty = l.machine.retention, l.machine.intended, l.machine.records.Len() == 0
	})
	want := intended.with(named)
	if err != nil || want == intended && stored.with(named) == stored {
		return err
	}
	cmd := eventlogpb.Command{Named: &eventlogpb.Retention{MaxAgeNanos: int64(named.MaxAge), MaxBytes: named.MaxBytes}}
	if partial := named.MaxAge == 0 || named.MaxBytes == 0; partial && !empty {
		cmd.Op = eventlogpb.Command_UPDATE_RETENTION
		r, err := l.handle.ProposeAs(ctx, base.V2, &cmd)
		return cmp.Or(err, r.err)
	}
	cmd.Op = eventlogpb.Command_SET_RETENTION
	for {
		cmd.Retention = want.encode()
		r, err := l.handle.Propose(ctx, &cmd)
		if err = cmp.Or(err, r.err); err != nil || r.intended == want {
			return err
		}
		want, cmd.Named = r.intended, &eventlogpb.Retention{}
	}
}

// applyRetention executes SET_RETENTION and UPDATE_RETENTION.
func (m *machine) applyRetention(now time.Time, cmd *eventlogpb.Command) result {
	r, named := decodeRetention(cmd.Retention), decodeRetention(cmd.Named)
	if cmd.Op == eventlogpb.Command_UPDATE_RETENTION {
		r = m.retention.with(named)
	}
	if r.MaxBytes == 0 { // a handle always resolves the default
		return result{err: structures.ErrInvalid}
	}
	if err := r.check(); err != nil {
		return result{err: err}
	}
	var replacedChoice int64
	if !m.mayKeep() {
		replacedChoice = m.retention.MaxBytes
	}
	switch {
	case cmd.Policy != eventlogpb.Policy_UNDECIDED:
		m.adopt(cmd.Policy) // an unchanged program's SetRetention may be what switches the log
		m.policy = cmd.Policy
	case m.policy == eventlogpb.Policy_KEEP && r.MaxBytes != m.retention.MaxBytes:
		m.policy = eventlogpb.Policy_DROP
	}
	m.retention, m.intended = r, m.intended.with(named)
	if cmd.Named == nil {
		m.intended = r
	}
	m.trim(now)
	return result{intended: m.intended, replacedChoice: replacedChoice}
}
