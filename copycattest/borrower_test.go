package copycattest_test

import (
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/copycattest"
)

// lastChange is a ChangeBorrower whose state is what take returns for the last change.
type lastChange struct {
	take  func(change []byte) []byte
	state []byte
}

func (*lastChange) BorrowsChanges() {}

func (l *lastChange) Apply(_ uint64, changes [][]byte) []any {
	for _, change := range changes {
		l.state = l.take(change)
	}
	return nil
}

func (l *lastChange) Capture() (func(io.Writer) error, error) {
	state := l.state
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(state) }, nil
}

func (l *lastChange) Restore(from io.Reader) error {
	l.state = nil
	if err := json.NewDecoder(from).Decode(&l.state); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

func TestCheckStateMachineHoldsABorrowerToItsPromise(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		take func([]byte) []byte
		says string
	}{
		"copies":   {func(change []byte) []byte { return []byte(string(change)) }, ""},
		"keeps":    {func(change []byte) []byte { return change }, "copies differ"},
		"modifies": {func(change []byte) []byte { clear(change); return nil }, "has modified the change"},
	} {
		create, view := func() *lastChange { return &lastChange{take: c.take} }, func(l *lastChange) any { return string(l.state) }
		err := copycattest.CheckStateMachine(create, view, []byte("one"), []byte("two"), []byte("three"))
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want %q", name, err, c.says)
		}
	}
}
