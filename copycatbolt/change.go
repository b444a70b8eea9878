package copycatbolt

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat"
)

// change is one committed change on its way into the file.
type change struct {
	data      []byte
	commit    copycat.Commit // First is its own number
	endsEntry bool

	outcome *outcome // once it has been applied
}

// outcome is what a change has done.
type outcome struct {
	result      any      // a *R of the Apply function
	rejection   error    // if it is set, the change has no effect
	afterCommit []func() // to call once the file has the change
}

// resultOf returns the zero value if the Apply function was not called.
func resultOf[R any](o *outcome) (result R) {
	if own, ok := o.result.(*R); ok {
		result = *own
	}
	return result
}

// applyFunc applies a change. An error is no rejection, but stops the copy before the change.
// The caller undoes the writes after either.
type applyFunc func(o *overlay, data []byte, c copycat.Commit) (*outcome, error)

func decodeAndApply[C, R any](codec changeCodec[C], apply Apply[C, R]) applyFunc {
	return func(o *overlay, data []byte, c copycat.Commit) (*outcome, error) {
		decoded, err := codec.decode(data)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrUnknownChange, err)
		}
		tx, result := newTx(o, applying), new(R)
		defer tx.end()
		err = tx.runRecovering(func(tx *Tx) (err error) {
			*result, err = apply(tx, decoded, c)
			return err
		})
		switch {
		case err == nil:
			return &outcome{result: result, afterCommit: tx.onCommit}, nil
		case o.hasMetCorruption() || errors.Is(err, ErrUnknownChange):
			return nil, err
		}
		return &outcome{result: result, rejection: fmt.Errorf("%w: %w", ErrRejected, err)}, nil
	}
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
