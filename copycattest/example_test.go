package copycattest_test

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/copycat-replication/copycat/copycattest"
)

// journal is a state machine that keeps every change.
type journal struct{ lines []string }

func (j *journal) Apply(_ uint64, changes [][]byte) []any {
	for _, change := range changes {
		j.lines = append(j.lines, string(change))
	}
	return nil
}

func (j *journal) Capture() (func(io.Writer) error, error) {
	lines := slices.Clone(j.lines)
	return func(w io.Writer) error { return gob.NewEncoder(w).Encode(lines) }, nil
}

func (j *journal) Restore(from io.Reader) error {
	var lines []string
	if err := gob.NewDecoder(from).Decode(&lines); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	j.lines = lines
	return nil
}

func ExampleCheckStateMachine() {
	create := func() *journal { return &journal{} }
	view := func(j *journal) any { return slices.Clone(j.lines) }
	err := copycattest.CheckStateMachine(create, view, []byte("one"), []byte("two"), []byte("three"))
	fmt.Println(err)
	// Output: <nil>
}
