package queue

import (
	"cmp"
	"context"
	"errors"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

// producers runs a handle's puts that wait for capacity.
type producers struct {
	*turns
	machine *machine
}

func newProducers(h *base.Handle[result], m *machine) producers {
	return producers{newTurns(h, &m.producers, m.free, queuepb.Command_WAIT_TO_PUT, queuepb.Command_LEAVE_PUT), m}
}

// put commits a put in its turn. It need not wait while isRepeated, which may read the state, returns true.
func (p producers) put(ctx context.Context, cmd *queuepb.Command, isRepeated func() bool) (id uint64, err error) {
	p.begin()
	defer p.end()
	size := int64(len(cmd.Value))
	mayPut := func(calls int) bool {
		if neverFits := size > int64(p.machine.maxValueBytes()); neverFits || isRepeated() {
			return true // the queue answers without using capacity
		}
		p.bytes.Store(size)
		return p.admits(calls, share{int64(calls), int64(calls) * size})
	}
	for {
		if err := p.gate.Enter(ctx, mayPut); err != nil {
			return 0, err
		}
		id, err := p.attempt(ctx, cmd)
		if p.gate.Leave(); !lacksCapacity(err) {
			return id, err
		}
	}
}

// putOnce is put, except that a repetition does not wait behind puts that need capacity. Usually a first attempt
// finds out whether the call is one. While other handles wait, that could take their share, so a read does instead.
func (p producers) putOnce(ctx context.Context, cmd *queuepb.Command) (id uint64, err error) {
	p.begin()
	defer p.end()
	isRepeated := func() bool {
		_, known := p.machine.keys.get(keyHash(cmd.Key))
		return known
	}
	var skipsLine bool
	err = p.handle.View(func() { skipsLine = isRepeated() || !p.line.hasOthers(copycat.SessionID(p.session.Load())) })
	if err == nil && !skipsLine {
		err = p.handle.Read(ctx, nil, func() { skipsLine = isRepeated() })
	}
	if err != nil {
		return 0, err
	}
	if skipsLine {
		if id, err := p.attempt(ctx, cmd); !lacksCapacity(err) {
			return id, err
		}
	}
	return p.put(ctx, cmd, isRepeated)
}

// attempt proposes a put that joins the line if it is refused. A distant handle may never see the queue full, and
// yet lose every race for a free place.
func (p producers) attempt(ctx context.Context, cmd *queuepb.Command) (id uint64, err error) {
	cmd.Wait = true
	r, err := p.handle.ProposeAs(ctx, versionOf(cmd), cmd)
	if r.listed != 0 {
		p.session.Store(uint64(r.listed))
	}
	return r.item.id, cmp.Or(err, r.err)
}

func lacksCapacity(err error) bool { return errors.Is(err, ErrFull) && !errors.Is(err, errTooManyKeys) }
