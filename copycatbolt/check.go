package copycatbolt

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// Check is for tests. It applies changes to empty databases in temporary files, with a transaction for each change and
// with shared transactions, as different copies do. It returns an error if their results or contents differ, or if
// the function panics. That finds chance, the order of a Go map, and the uses of bbolt that [Apply] lists.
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

	var alone *trial
	for i, perTransaction := range []int{1, 2, 3, len(changes)} {
		t, err := runTrial(filepath.Join(dir, fmt.Sprint(i)), encoded, perTransaction, decodeAndApply(codec, apply))
		if err != nil {
			return err
		}
		if alone == nil {
			alone = t
		}
		if err := compareTrials[R](alone, t); err != nil {
			return fmt.Errorf("with 1 and with %d changes in a transaction: %w", perTransaction, err)
		}
	}
	return nil
}

var checkEpoch = time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC)

// trial is what one copy has made of the changes.
type trial struct {
	changes []change
	content [sha256.Size]byte
}

func runTrial(path string, changes []change, perTransaction int, apply applyFunc) (_ *trial, err error) {
	f, err := openFile(path, path, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	f.NoSync = true
	if err := f.write(new(meta).write); err != nil {
		return nil, err
	}
	t := &trial{changes: slices.Clone(changes)}
	for some := range slices.Chunk(t.changes, perTransaction) {
		if err := f.applyAll(some, apply); err != nil {
			return nil, err
		}
	}
	hash := sha256.New()
	err = f.read(func(tx *bolt.Tx) error { return writeContent(hash, tx) })
	hash.Sum(t.content[:0])
	return t, err
}

func compareTrials[R any](a, b *trial) error {
	for i := range a.changes {
		x, y := a.changes[i].outcome.(*outcome[R]), b.changes[i].outcome.(*outcome[R])
		if errors.Is(y.rejection, ErrPanicked) {
			return fmt.Errorf("changes[%d]: %w", i, y.rejection)
		}
		if !reflect.DeepEqual(x.result, y.result) || fmt.Sprint(x.rejection) != fmt.Sprint(y.rejection) {
			return fmt.Errorf("%w: changes[%d] returns (%v, %v) and (%v, %v)", copycat.ErrDiverged, i, x.result, x.rejection, y.result, y.rejection)
		}
	}
	if a.content != b.content {
		return fmt.Errorf("%w: the contents of the databases differ", copycat.ErrDiverged)
	}
	return nil
}
