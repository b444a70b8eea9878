package specimen

import (
	"context"
	"errors"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// This file is compiled against release 9f4a5fb1 too, so it may use only that release's API.

const consumerName = "mailer"

// Ledger is the state of a TypedMachine with the default codecs.
type Ledger struct {
	Notes  []Note
	Places map[string]int `json:"places"`
	Last   *Note          `json:",omitempty"`
}

var ledgerMachine = copycat.TypedMachine[Ledger, Note, int]{
	Initial: func() Ledger { return Ledger{Places: make(map[string]int)} },
	Apply: func(l *Ledger, note Note, _ copycat.Commit) int {
		l.Places[note.Label] = len(l.Notes)
		l.Notes, l.Last = append(l.Notes, note), &note
		return len(l.Notes)
	},
}

// Resumable has the structures in which a program continues from a stored position: a TypedMachine,
// a sharded store with a history, and an event log with a consumer.
type Resumable struct {
	Ledger *copycat.Typed[Ledger, Note, int]
	Store  *sharded.Store[Note]
	log    *eventlog.Log[Note]
}

// ResumableContents is what a release reported about a Resumable.
type ResumableContents struct {
	Ledger     Ledger
	Start      sharded.Cursor // precedes the first event of History
	History    []sharded.Event[Note]
	Unconsumed []string // the labels that the consumer has not handled
}

// OpenResumable opens or creates the structures. The handles end with the node.
func OpenResumable(ctx context.Context, cc copycat.CopyCat) (*Resumable, error) {
	var s Resumable
	var errs [3]error
	s.Ledger, errs[0] = ledgerMachine.Subscribe(ctx, cc, copycat.NamedID("ledger"))
	s.Store, errs[1] = sharded.Open[Note](ctx, cc, "watched", sharded.WithShards(2))
	s.log, errs[2] = eventlog.Open[Note](ctx, cc, "consumed")
	return &s, errors.Join(errs[:]...)
}

// EventsPerWrite is the number of events that Resumable.Write adds to the store's history.
const EventsPerWrite = 4

// Write changes every structure. Each call needs a new label.
func (s *Resumable) Write(ctx context.Context, label string) error {
	return errors.Join(
		errOf(s.Ledger.Propose(ctx, Note{label, 1})),
		errOf(s.log.Append(ctx, Note{label, 1})),
		errOf(s.Store.Put(ctx, label, Note{label, 1})),
		errOf(s.Store.Delete(ctx, label)),
		errOf(s.Store.Put(ctx, label, Note{label, 2})),
		errOf(s.Store.Put(ctx, label, Note{label, 3}, sharded.WithTTL(never))),
	)
}

// History returns the store's next count events after a cursor.
func (s *Resumable) History(ctx context.Context, from sharded.Cursor, count int) ([]sharded.Event[Note], error) {
	watcher, err := s.Store.Watch(ctx, "", from)
	if err != nil {
		return nil, err
	}
	defer watcher.Close()
	events := make([]sharded.Event[Note], count)
	for i := range events {
		if events[i], err = watcher.Next(ctx); err != nil {
			return nil, err
		}
	}
	return events, nil
}

// ConsumeBefore runs the consumer until it reaches a label, and returns the labels that it handled before that one.
func (s *Resumable) ConsumeBefore(ctx context.Context, label string) (handled []string, err error) {
	errReached := errors.New("reached the label")
	err = s.log.Consume(ctx, consumerName, func(_ context.Context, e eventlog.Event[Note]) error {
		if e.Value.Label == label {
			return errReached
		}
		handled = append(handled, e.Value.Label)
		return nil
	})
	if !errors.Is(err, errReached) {
		return nil, err
	}
	return handled, nil
}
