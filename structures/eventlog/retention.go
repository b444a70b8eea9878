package eventlog

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat/structures"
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

// Retention says when the log drops its oldest events. Consumers do not hold events back.
type Retention struct {
	// MaxAge is measured in log time, and enforced once a second. Zero means no limit. At most 100 years.
	MaxAge time.Duration
	// MaxBytes bounds the size of all events. Zero means DefaultMaxBytes.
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

func (r Retention) encode() *eventlogpb.Retention {
	return &eventlogpb.Retention{MaxAgeNanos: int64(r.MaxAge), MaxBytes: cmp.Or(r.MaxBytes, DefaultMaxBytes)}
}

func decodeRetention(r *eventlogpb.Retention) Retention {
	return Retention{time.Duration(r.GetMaxAgeNanos()), r.GetMaxBytes()}
}

// SetRetention replaces the log's retention, for all handles, and drops the events outside it at once.
func (l *Log[T]) SetRetention(ctx context.Context, r Retention) error {
	_, err := l.propose(ctx, "set retention", eventlogpb.Command{Op: eventlogpb.Command_SET_RETENTION, Retention: r.encode()})
	return err
}

func (l *Log[T]) ensureRetention(ctx context.Context, r Retention) error {
	var same bool
	if err := l.handle.View(func() { same = *l.machine.retention.encode() == *r.encode() }); err != nil || same {
		return l.handle.Wrap("open", err)
	}
	return l.SetRetention(ctx, r)
}
