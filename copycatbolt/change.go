package copycatbolt

import (
	"errors"
	"fmt"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// change is one committed change on its way into the file.
type change struct {
	data      []byte
	commit    copycat.Commit // First is its own number
	endsEntry bool

	outcome   any   // an *outcome, once it has been applied
	rejection error // the same as in outcome
}

// outcome is what Propose returns.
type outcome[R any] struct {
	result    R
	rejection error
}

// applyFunc applies a change, and sets its outcome. An error is no rejection, but stops the copy before the change.
type applyFunc func(*bolt.Tx, *change) error

var errMetaName = fmt.Errorf("the bucket name %s is reserved", MetaBucket)

func decodeAndApply[C, R any](codec changeCodec[C], apply Apply[C, R]) applyFunc {
	return func(tx *bolt.Tx, c *change) error {
		decoded, err := codec.decode(c.data)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrUnknownChange, err)
		}
		o, err := call(apply, tx, decoded, c.commit)
		switch {
		case err != nil:
			return err
		case errors.Is(o.rejection, ErrUnknownChange):
			return errors.Join(ErrUnknownChange, errors.New(o.rejection.Error())) // the error may point into the memory map
		case o.rejection == nil && hasMetaName(tx):
			o = &outcome[R]{rejection: errMetaName}
		}
		detach(tx, &o.result)
		if o.rejection != nil {
			detach(tx, &o.rejection)
			o.rejection = fmt.Errorf("%w: %w", ErrRejected, o.rejection)
		}
		c.outcome, c.rejection = o, o.rejection
		return nil
	}
}

// call runs the user's function, and recovers its panic.
func call[C, R any](apply Apply[C, R], tx *bolt.Tx, decoded C, c copycat.Commit) (o *outcome[R], failure error) {
	o = &outcome[R]{}
	defer func() {
		if p := recover(); p != nil {
			o.rejection, failure = explainPanic(p)
		}
	}()
	o.result, o.rejection = apply(tx, decoded, c)
	return o, nil
}

// changesOf lists the changes of a batch.
func changesOf(batch []copycat.CommitChanges) []change {
	count := 0
	for _, entry := range batch {
		count += len(entry.Changes)
	}
	changes := make([]change, 0, count)
	for _, entry := range batch {
		for i, data := range entry.Changes {
			changes = append(changes, change{data: data, commit: entry.Commit, endsEntry: i == len(entry.Changes)-1})
			entry.Commit.First++
		}
	}
	return changes
}
