package value

import (
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/changes"
	"github.com/copycat-replication/copycat/structures/internal/valuepb"
)

const formatVersion = 1

// result has the state after a command, even a refused one.
type result struct {
	state valuepb.State
	err   error
}

// machine is a value or a counter. It never changes stored bytes in place.
type machine struct {
	state  valuepb.State
	events *changes.Stream[valuepb.State]
}

func newMachine() *machine { return &machine{events: changes.NewStream[valuepb.State]()} }

func (m *machine) Apply(c copycat.Commit, data []byte) result {
	return m.apply(c, data, structures.MaxValueBytes)
}

func (m *machine) ApplyLarge(c copycat.Commit, data []byte) result {
	return m.apply(c, data, base.MaxLargeValueBytes)
}

func (m *machine) apply(c copycat.Commit, data []byte, maxValueBytes int) result {
	var cmd valuepb.Command
	if cmd.Unmarshal(data) != nil || len(cmd.Value) > maxValueBytes {
		return result{m.state, structures.ErrInvalid}
	}
	old := m.state
	next := valuepb.State{Revision: max(old.Revision+1, c.Epoch.Floor), Value: cmd.Value, Count: cmd.Count}
	switch cmd.Op {
	case valuepb.Command_SET:
	case valuepb.Command_SET_IF_REVISION:
		if old.Revision != cmd.IfRevision {
			return result{old, fmt.Errorf("%w: revision is %d, not %d", ErrConflict, old.Revision, cmd.IfRevision)}
		}
	case valuepb.Command_SET_IF_COUNT:
		if old.Count != cmd.IfCount {
			return result{old, fmt.Errorf("%w: count is %d, not %d", ErrConflict, old.Count, cmd.IfCount)}
		}
	case valuepb.Command_ADD:
		if next.Count += old.Count; (next.Count > old.Count) != (cmd.Count > 0) {
			return result{old, fmt.Errorf("%w: %d%+d", ErrOverflow, old.Count, cmd.Count)}
		}
	default:
		return result{old, structures.ErrInvalid}
	}
	m.state = next
	m.events.Publish(c, next.Revision, next)
	return result{state: next}
}

func (m *machine) Digest() base.Digest {
	return base.Hash("", m.state.Value, m.state.Revision, uint64(m.state.Count))
}

func (m *machine) Capture() func(*base.Writer) {
	state := m.state
	return func(w *base.Writer) { w.Write(&state) }
}

func (m *machine) Restore(r *base.Reader) (func(), error) {
	var state valuepb.State
	err := r.Read(&state)
	return func() { m.state = state }, err
}

// Size estimates the snapshot.
func (m *machine) Size() int64 { return int64(len(m.state.Value) + base.RecordOverhead) }
