package whole

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/history"
	"github.com/copycat-replication/copycat/internal/testing/history/register"
)

// journals is a structure whose subscribers record what they see, for package history to check.
type journals struct {
	id           *copycat.ID
	recorder     *history.Recorder
	opened       atomic.Uint32
	acknowledged set[history.ID] // by Channels.Propose
}

const (
	journalStructure = 1
	// Porcupine's search is exponential in the pending changes of one key.
	journalKeys, maxPending = 32, 12
)

func newJournals(w *world, name string) *journals {
	// Many events share one instant of virtual time, so the clock counts them.
	return &journals{id: copycat.NamedID(name), recorder: history.NewRecorder(func() time.Time { return time.Unix(0, w.unique()) }, nil)}
}

func (js *journals) open(c *client) (*history.Journal, error) {
	return js.recorder.Open(history.Subscriber{Structure: journalStructure, Node: uint16(c.p.Index + 1), Process: 1, Number: js.opened.Add(1)})
}

func nextChange(c *client, j *history.Journal) (history.ID, []byte) {
	op := history.OpPut
	if c.r.IntN(2) == 0 {
		op = history.OpRead
	}
	return j.Propose(op, uint32(c.r.IntN(journalKeys)), 32<<c.r.IntN(6))
}

func fateOf(err error) history.Fate {
	if unknown(err) {
		return history.FateUnknown
	}
	return history.FateNever
}

// audit reads the final state, which must hold everything that was ever delivered.
func (js *journals) audit(c *client) {
	inspect(c, js.subscribeMachine(c), func(m *machine) {
		if _, ok := must(c, "barrier", func(ctx context.Context) (struct{}, error) { return struct{}{}, m.sub.ReadBarrier(ctx) }); !ok {
			return
		}
		expectHeld(c, m.Journal, js.acknowledged.all())
		js.recorder.End()
		h := js.recorder.History()
		report := history.Check(h, history.Options{})
		_, err := register.Check(h, journalStructure, report.Order(journalStructure), time.Minute)
		if err := errors.Join(report.Err(), err); err != nil || report.Stats.Commits == 0 {
			c.violated("history", "%d commits: %v", report.Stats.Commits, err)
		}
	})
}

// machine is a subscription of the state machine API.
type machine struct {
	*history.Journal
	sub *copycat.Subscription
}

func (m *machine) Apply(first uint64, changes [][]byte) []any {
	for i, change := range changes {
		_, _ = m.Deliver(change, first+uint64(i)) // the journal records a malformed one
	}
	return nil
}

func (m *machine) Capture() (func(io.Writer) error, error) {
	snapshot, err := m.Provide()
	return func(w io.Writer) error { _, err := w.Write(snapshot); return err }, err
}

func (m *machine) Restore(from io.Reader) error {
	snapshot, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	return m.Load(snapshot)
}

func (m *machine) Close(ctx context.Context) error {
	go func() {
		for range m.sub.Errors() { // until the subscription has ended
		}
		m.Journal.Close(history.Abandoned)
	}()
	return m.sub.Unsubscribe(ctx)
}

func (js *journals) subscribeMachine(c *client) func(context.Context) (*machine, error) {
	return func(ctx context.Context) (*machine, error) {
		j, err := js.open(c)
		if err != nil {
			return nil, err
		}
		m := &machine{Journal: j}
		if m.sub, err = copycat.SubscribeWith(ctx, c.node(), js.id, m); err != nil {
			j.Close(history.Abandoned)
			return nil, err
		}
		return m, nil
	}
}

func machineWorkload(w *world) (program, audit func(*client)) {
	js := newJournals(w, "machine")
	propose := func(c *client, m *machine) {
		_, change := nextChange(c, m.Journal)
		if err := c.do("propose", func(ctx context.Context) error { _, err := m.sub.Propose(ctx, change); return err }); err != nil {
			_ = m.Report(change, fateOf(err), err.Error())
		} else {
			c.progress()
		}
	}
	read := func(c *client, m *machine) {
		floor := c.floor("machine")
		if c.do("barrier", m.sub.ReadBarrier) == nil {
			length, _ := m.Len()
			reached(c, "machine", floor, length)
			c.progress()
		}
	}
	return func(c *client) { use(c, js.subscribeMachine(c), propose, read) }, js.audit
}
