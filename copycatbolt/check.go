package copycatbolt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/copycat-replication/copycat"
)

// Check is for tests. It applies changes to two empty databases in temporary files, as two copies do: once with a
// transaction for each change, and once in a single transaction. It returns copycat.ErrDiverged if their results or contents
// differ, and ErrPanicked if the function panics. That finds chance, the order of a Go map, variables that outlive a call,
// and the clock, unless it is rounded to more than a second. It waits up to a second for the clock to move.
//
// Pass a dozen changes or more, of all kinds, several of which touch the same keys. Of the options, only WithCodec matters.
func Check[C, R any](apply Apply[C, R], changes []C, opts ...Option) (err error) {
	if apply == nil || len(changes) == 0 {
		return fmt.Errorf("%w: Check needs a function and changes", copycat.ErrInvalidOptions)
	}
	codec, err := newChangeCodec[C](collect(opts).codec)
	if err != nil {
		return err
	}
	encoded := make([]change, len(changes))
	for i, c := range changes {
		encoded[i] = change{commit: copycat.Commit{First: uint64(i + 1), Time: checkEpoch.Add(time.Duration(i) * time.Second)}, endsEntry: true}
		if encoded[i].data, err = codec.encode(c); err != nil {
			return fmt.Errorf("changes[%d]: %w", i, err)
		}
	}
	dir, err := os.MkdirTemp("", "copycatbolt-check-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	alone, err := runTrial(filepath.Join(dir, "alone"), encoded, 1, decodeAndApply(codec, apply))
	if err != nil {
		return err
	}
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
	together, err := runTrial(filepath.Join(dir, "together"), encoded, len(encoded), decodeAndApply(codec, apply))
	if err != nil {
		return err
	}
	return compareTrials[R](alone, together)
}

var checkEpoch = time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC)

// trial is what one copy has made of the changes.
type trial struct {
	changes []change
	content digest
}

func runTrial(path string, changes []change, perTransaction int, apply applyFunc) (_ *trial, err error) {
	s, err := openScratchStore(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.close(context.Background())) }()
	t := &trial{changes: slices.Clone(changes)}
	for some := range slices.Chunk(t.changes, perTransaction) {
		if err := s.applyAll(some, apply); err != nil {
			return nil, err
		}
	}
	stored, err := s.meta()
	if err != nil {
		return nil, err
	}
	t.content = *stored.Digest
	return t, nil
}

// openScratchStore creates an empty copy that belongs to no structure, and is never synced.
func openScratchStore(path string) (*store, error) {
	f, err := createFile(path, path)
	if err != nil {
		return nil, err
	}
	f.NoSync = true
	if err := f.write((&meta{Digest: new(digest)}).write); err != nil {
		return nil, errors.Join(err, f.close())
	}
	return newStore(path, f), nil
}

func compareTrials[R any](a, b *trial) error {
	for i := range a.changes {
		x, y := a.changes[i].outcome, b.changes[i].outcome
		if err := errors.Join(x.rejection, y.rejection); errors.Is(err, ErrPanicked) {
			return fmt.Errorf("changes[%d]: %w", i, err)
		}
		if !reflect.DeepEqual(x.result, y.result) || fmt.Sprint(x.rejection) != fmt.Sprint(y.rejection) {
			return fmt.Errorf("%w: changes[%d] returns (%v, %v) and (%v, %v)",
				copycat.ErrDiverged, i, resultOf[R](x), x.rejection, resultOf[R](y), y.rejection)
		}
	}
	if a.content != b.content {
		return fmt.Errorf("%w: the contents of the databases differ", copycat.ErrDiverged)
	}
	return nil
}
