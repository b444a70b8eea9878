package eventlog

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures"
)

var errHandler = errors.New("the handler fails")

// consumeUntil consumes as "c" until the handler refuses a value, and returns the values before that one.
func consumeUntil(ctx context.Context, l *Log[int], refused int) (values []int, err error) {
	err = l.Consume(ctx, "c", func(_ context.Context, e Event[int]) error {
		if e.Value == refused {
			return errHandler
		}
		values = append(values, e.Value)
		return nil
	})
	return values, err
}

func storedOffset(t *testing.T, l *Log[int]) uint64 {
	t.Helper()
	return rig.Must(l.Offset(t.Context(), "c"))(t)
}

func TestConsumeResumesAtTheEventThatEndedIt(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		l, text := rig.Must(Open[int](ctx, c.Nodes[0], "l"))(t), rig.Must(Open[string](ctx, c.Nodes[0], "l"))(t)
		succeed := func(context.Context, Event[int]) error { return nil }
		rig.Is(t, l.Consume(ctx, "c", nil), structures.ErrInvalid)
		rig.Is(t, l.Consume(ctx, "", succeed), structures.ErrInvalid)
		rig.Is(t, l.Consume(ctx, strings.Repeat("c", structures.MaxKeyBytes+1), succeed), structures.ErrInvalid)
		rig.Must(text.Append(ctx, "1", "2", "3", "4", "five", "6", "7", "8"))(t)

		values, err := consumeUntil(ctx, l, 3)
		rig.Is(t, err, errHandler)
		rig.Equal(t, values, []int{1, 2})
		rig.Equal(t, storedOffset(t, l), 3)

		values, err = consumeUntil(ctx, l, -1)
		rig.Is(t, err, structures.ErrDecode)
		rig.Equal(t, values, []int{3, 4})
		rig.Equal(t, storedOffset(t, l), 5)
		rig.Is(t, l.SetOffset(ctx, "c", 6), nil)

		running, stop := context.WithCancel(ctx)
		rig.Is(t, l.Consume(running, "c", func(context.Context, Event[int]) error { stop(); return nil }), context.Canceled)
		rig.Equal(t, storedOffset(t, l), 7)

		defer func() {
			rig.Equal(t, recover() != nil, true)
			rig.Equal(t, storedOffset(t, l), 8)
		}()
		_ = l.Consume(ctx, "c", func(_ context.Context, e Event[int]) error {
			if e.Value == 8 {
				panic("the handler panics")
			}
			return nil
		})
	})
}

// A consumer without a stored offset starts at the oldest event. One that has failed there must not.
func TestConsumeReportsThatItsFailedFirstEventIsGone(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		l := rig.Must(Open[int](ctx, c.Nodes[0], "l", WithRetention(Retention{MaxBytes: 2 * (EventOverhead + 1)})))(t)
		rig.Must(l.Append(ctx, 1))(t)
		rig.Is(t, rig.Err(consumeUntil(ctx, l, 1)), errHandler)
		rig.Must(l.Append(ctx, 2, 3))(t)
		truncated, _ := errors.AsType[*TruncatedError](rig.Err(consumeUntil(ctx, l, 3)))
		rig.Equal(t, truncated, &TruncatedError{Offset: 1, Oldest: 2})
	})
}

func TestConsumerOfAnEmptyLogReportsExpiredEvents(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		l := rig.Must(Open[int](ctx, c.Nodes[0], "l", WithRetention(Retention{MaxAge: time.Second})))(t)
		consumeBriefly := func() error {
			brief, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			return rig.Err(consumeUntil(brief, l, -1))
		}
		for range 2 { // a new log, and then one whose events have expired
			rig.Is(t, consumeBriefly(), context.DeadlineExceeded)
			missed := rig.Must(l.Append(ctx, 1))(t)
			time.Sleep(5 * time.Second)
			truncated, _ := errors.AsType[*TruncatedError](consumeBriefly())
			rig.Equal(t, truncated, &TruncatedError{Offset: missed, Oldest: missed + 1})
			rig.Is(t, l.SetOffset(ctx, "c", Oldest), nil)
		}
	})
}

// On a full log, each append drops the offset that the last error has named.
func TestConsumerResumesAtOldestOnAFullLog(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		l := rig.Must(Open[int](ctx, c.Nodes[0], "l", WithRetention(Retention{MaxBytes: 2 * (EventOverhead + 1)})))(t)
		rig.Is(t, l.SetOffset(ctx, "c", rig.Must(l.Append(ctx, 1, 2))(t)), nil)
		rig.Must(l.Append(ctx, 3))(t)
		rig.Is(t, rig.Err(consumeUntil(ctx, l, 3)), ErrTruncated)
		rig.Is(t, l.SetOffset(ctx, "c", Oldest), nil)
		rig.Must(l.Append(ctx, 4))(t)
		values, err := consumeUntil(ctx, l, 4)
		rig.Is(t, err, errHandler)
		rig.Equal(t, values, []int{3})
	})
}

func TestConsumeStoresSoonAndSeldom(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		l := rig.Must(Open[int](ctx, c.Nodes[0], "l"))(t)
		rig.Must(l.Append(ctx, make([]int, 201)...))(t)
		began := l.Position().Index()
		running, stop := context.WithCancel(ctx)
		result := rig.Go(func() (bool, error) {
			return true, l.Consume(running, "c", func(ctx context.Context, e Event[int]) error {
				if time.Sleep(10 * time.Millisecond); e.Offset == 201 {
					<-ctx.Done()
				}
				return ctx.Err()
			})
		})
		time.Sleep(3 * time.Second) // a second after the last success
		rig.Equal(t, storedOffset(t, l), 201)
		idle := l.Position().Index()
		if idle-began > 15 {
			t.Errorf("200 events took %d log entries", idle-began)
		}
		time.Sleep(10 * time.Second)
		stop()
		rig.Is(t, rig.Err(result()), context.Canceled)
		rig.Equal(t, l.Position().Index(), idle)
	})
}

func TestConsumeEndsWhenItsOffsetIsRefused(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		l := rig.Must(Open[int](ctx, c.Nodes[0], "l"))(t)
		rig.Must(l.Append(ctx, 1))(t)
		rig.Is(t, l.handle.Exclusive(func() {
			for i := range MaxConsumers {
				l.machine.consumers.ReplaceOrInsert(consumer{name: string([]byte{byte(i >> 8), byte(i)})})
			}
		}), nil)
		err := rig.Err(consumeUntil(ctx, l, -1))
		rig.Is(t, err, structures.ErrFull)
		rig.Equal(t, errors.Is(err, context.Canceled), false)
	})
}

func TestConsumeAcrossARestoreAndADeletion(t *testing.T) {
	rig.Simulate(t, 1, func(ctx context.Context, t *testing.T, c *rig.Cluster) {
		cc := c.Nodes[0]
		l := rig.Must(Open[int](ctx, cc, "l"))(t)
		rig.Must(l.Append(ctx, 1, 2))(t)
		rig.Is(t, rig.Err(consumeUntil(ctx, l, 2)), errHandler)
		var backup bytes.Buffer
		rig.Must(copycat.Backup(ctx, cc, &backup, copycat.BackupOptions{}))(t)
		rig.Must(copycat.RestoreStructure(ctx, cc, &backup, copycat.NamedID("copy"), copycat.RestoreOptions{}))(t)
		restored := rig.Must(Open[int](ctx, cc, "copy"))(t)
		rig.Must(restored.Append(ctx, 3, 4))(t) // beyond a jump of the offsets
		values, err := consumeUntil(ctx, restored, 4)
		rig.Is(t, err, errHandler)
		rig.Equal(t, values, []int{2, 3})

		rig.Is(t, l.Consume(ctx, "c", func(work context.Context, _ Event[int]) error {
			rig.Is(t, cc.DeleteDataStructure(ctx, copycat.NamedID("l")), nil)
			<-work.Done()
			return work.Err()
		}), copycat.ErrDeleted)
		rig.Is(t, cc.CreateDataStructure(ctx, copycat.NamedID("l")), nil)
		l = rig.Must(Open[int](ctx, cc, "l"))(t)
		rig.Must(l.Append(ctx, 5, 6))(t)
		values, err = consumeUntil(ctx, l, 6)
		rig.Is(t, err, errHandler)
		rig.Equal(t, values, []int{5})
	})
}

func TestConsumeUnderFaults(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 3}, func(t *testing.T, c *virtual.Cluster) {
		ctx := t.Context()
		open := func(node int) *Log[int] { return rig.Must(Open[int](ctx, c.Node(node), "l"))(t) }
		producer, l := open(0), open(1)
		time.Sleep(3 * time.Second) // until the log has its three voters

		// Without a quorum it returns after three seconds, and the offset is stored later.
		rig.Must(producer.Append(ctx, 1, 2))(t)
		var heal func()
		c.Within(4*time.Second, "Consume", func() {
			err := l.Consume(ctx, "c", func(_ context.Context, e Event[int]) error {
				if e.Value == 2 {
					return errHandler
				}
				heal = c.Isolate(1)
				return nil
			})
			rig.Is(t, err, errHandler)
			rig.Is(t, err, structures.ErrOutcomeUnknown)
		})
		heal()
		time.Sleep(10 * time.Second)
		rig.Equal(t, storedOffset(t, producer), 2)

		// Close and Shutdown under a running consumer commit an offset that is still waiting for its pause.
		for _, exit := range []func(){func() { rig.Is(t, l.Close(ctx), nil) }, func() { c.Shutdown(1) }} {
			l = open(1)
			rig.Must(producer.Append(ctx, 3))(t)
			result := rig.Go(func() ([]int, error) { return consumeUntil(ctx, l, -1) })
			time.Sleep(storePause / 4)
			last := rig.Must(producer.Append(ctx, 4))(t)
			time.Sleep(storePause / 4)
			exit()
			rig.Is(t, rig.Err(result()), structures.ErrClosed)
			rig.Equal(t, storedOffset(t, producer), last+1)
		}
	})
}

func TestConsumeOnAFullDisk(t *testing.T) {
	t.Parallel()
	virtual.Run(t, virtual.Options{Nodes: 1}, func(t *testing.T, c *virtual.Cluster) {
		ctx := t.Context()
		l := rig.Must(Open[int](ctx, c.Node(0), "l"))(t)
		rig.Must(l.Append(ctx, 1, 2))(t)
		c.FillDisk(0, 0)
		for err := error(nil); err == nil; {
			brief, cancel := context.WithTimeout(ctx, 2*time.Second)
			_, err = l.Append(brief, make([]int, 1000)...)
			cancel()
		}
		rig.Is(t, l.handle.Subscription().DiskFull(), copycat.ErrDiskFull)
		brief, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		rig.Is(t, rig.Err(consumeUntil(brief, l, 2)), errHandler)
		rig.Equal(t, storedOffset(t, l), 2)
	})
}

// The consumer's node leads, and is cut off after it has sent the registration. It learns of that commit from a snapshot.
func TestNewConsumerStartsAfterACatchUpFromASnapshot(t *testing.T) {
	t.Parallel()
	const oneWay = 25 * time.Millisecond
	configure := func(_ int, cfg *copycat.Config) { cfg.SnapshotEntries = 50 }
	virtual.Run(t, virtual.Options{Nodes: 3, Configure: configure}, func(t *testing.T, c *virtual.Cluster) {
		ctx := t.Context()
		l, producer := rig.Must(Open[int](ctx, c.Node(0), "l"))(t), rig.Must(Open[int](ctx, c.Node(1), "l"))(t)
		// Whichever node leads next must have a copy, or the snapshot comes too late.
		rig.Must(Open[int](ctx, c.Node(2), "l"))(t)
		time.Sleep(3 * time.Second) // until the log has its three voters
		rig.Must(producer.Append(ctx, 1))(t)
		rig.Is(t, l.CommitOffset(ctx, "earlier", 1), nil) // begins the session, and raises the log's feature level
		c.SetLatency(0, 1, oneWay)
		c.SetLatency(0, 2, oneWay)

		result := rig.Go(func() ([]int, error) { return consumeUntil(ctx, l, 2) })
		time.Sleep(oneWay + oneWay/5)
		heal := c.Isolate(0)
		for range 3000 {
			rig.Must(producer.Append(ctx, 2))(t)
			time.Sleep(10 * time.Millisecond)
		}
		// A cut only holds bytes back, and those would tell the node of the commit before the snapshot does.
		c.Net.Reset(virtual.Host(0), virtual.Host(1))
		c.Net.Reset(virtual.Host(0), virtual.Host(2))
		heal()

		values, err := result()
		rig.Is(t, err, errHandler)
		rig.Equal(t, values, []int{1})
	})
}
