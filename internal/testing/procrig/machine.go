package procrig

import (
	"fmt"
	"io"

	"github.com/copycat-replication/copycat"
)

// machine is a subscriber as a copycat.StateMachine: every other one of a run subscribes
// so, and the others with channels. All see the same, whatever happens to them.
type machine struct{ s *subscriber }

func (m machine) Apply(first uint64, changes [][]byte) []any {
	for i, c := range changes {
		if _, err := m.s.journal.Deliver(c, first+uint64(i)); err != nil {
			m.s.trouble(fmt.Sprintf("applied: %v", err))
		}
	}
	return nil
}

func (m machine) Capture() (func(io.Writer) error, error) {
	state, err := m.s.journal.Provide()
	return func(w io.Writer) error {
		_, err := w.Write(state)
		return err
	}, err
}

func (m machine) Restore(from io.Reader) error {
	state, err := io.ReadAll(from)
	if err != nil {
		return err // a node that shuts down closes the file
	}
	m.s.loaded(state)
	return nil
}

// subscribeMachine has s served as a state machine.
func (s *subscriber) subscribeMachine(node copycat.CopyCat, text string) error {
	id, err := copycat.ParseID(text)
	if err != nil {
		return err
	}
	if s.machine, err = node.Subscribe(id, machine{s}); err != nil {
		return err
	}
	go func() { // ends with the subscription; shutdown waits for done
		defer close(s.done)
		for err := range s.machine.Errors() {
			s.report(err)
		}
	}()
	return nil
}
