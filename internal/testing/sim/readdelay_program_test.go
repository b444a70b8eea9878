//go:build system

package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// delayProgram is one subscription, whose state is the number of changes. As a state machine it also reads
// and writes. With channels it only receives, but what it has received must be in every later read.
type delayProgram struct {
	w        *delayWorkload
	n        *node
	life     uint64
	channels bool
	m        *raftgroup.Manual // nil until it has subscribed
	ended    bool

	birth    uint64 // of its incarnation; 0: not known yet
	count    uint64
	consumes bool      // a snapshot is due on the commit channel
	instant  time.Time // of its last read that took no time
}

func (p *delayProgram) runs() bool {
	return p.n.up && p.n.life == p.life && p.n.after == nil && !p.ended
}

func (w *delayWorkload) startProgram(n *node, channels bool) {
	p := &delayProgram{w: w, n: n, life: n.life, channels: channels}
	w.programs = append(w.programs, p)
	cfg := api.SubscriptionConfig{Structure: w.structure.id, Machine: p}
	if channels {
		cfg = api.SubscriptionConfig{Structure: w.structure.id, Provider: func() ([]byte, error) { return p.snapshot(), nil }}
	}
	tasks{n}.Go(func() {
		err := n.obtain(w.structure)
		if err == nil {
			p.m, err = n.host.SubscribeManually(cfg)
		}
		if p.ended = err != nil; p.ended {
			return
		}
		p.poll()
		if !channels {
			w.startCallers(p)
		}
	})
}

// repeat starts a task that calls f after random pauses.
func (p *delayProgram) repeat(longest time.Duration, f func(context.Context)) {
	t := tasks{p.n}
	t.Go(func() {
		for !p.ended && !p.w.idle {
			ctx, cancel := t.Within(context.Background(), p.w.between(time.Second, 4*time.Second))
			f(ctx)
			cancel()
			pause, cancel := t.Within(context.Background(), p.w.between(time.Millisecond, longest))
			_ = t.Await(pause, nil)
			cancel()
		}
	})
}

// incarnation returns the birth of the subscription's incarnation, or 0.
func (p *delayProgram) incarnation() uint64 {
	if g, here := p.m.Group(); here {
		p.birth = g.Incarnation.Birth
	}
	return p.birth
}

func (p *delayProgram) poll() {
	if !p.runs() {
		return
	}
	p.w.after(p.w.between(0, 20*time.Millisecond), p.poll)
	if p.n.paused {
		return
	}
	p.incarnation()
	for p.receive() {
	}
	for err, ok := p.m.NextError(); ok; err, ok = p.m.NextError() {
		p.noteDeletion(err)
	}
	p.n.work()
}

// receive drives the state machine, or takes one commit. It reports whether there may be more.
func (p *delayProgram) receive() bool {
	if p.consumes {
		data, err := p.m.Consume()
		if err == nil {
			p.load(data)
		} else if !errors.Is(err, api.ErrClosed) {
			return false
		}
	}
	change, ok, ended := p.m.Poll()
	if p.ended, p.consumes = ended, ok && change == nil; change != nil {
		p.w.seen["channel deliveries"]++
		p.Apply(0, [][]byte{change})
	}
	return ok
}

func (p *delayProgram) noteDeletion(err error) {
	if errors.Is(err, api.ErrDeleted) {
		p.w.histories.deleted(p.birth, p.w.now)
	}
}

func (p *delayProgram) read(ctx context.Context) {
	w, host, sub, began := p.w, p.n.host, p.m.Subscription(), p.w.now
	before, _ := host.ReadCounts()
	if err := sub.ReadBarrier(ctx); err != nil {
		p.noteDeletion(err)
		return
	}
	w.histories.add(p.incarnation(), delayOp{opRead, p.count, p.n.number, began, w.now})
	if local, _ := host.ReadCounts(); !w.quiet {
		w.seen["reads"]++
		w.seen["local reads"] += int(local - before)
	}
	if w.now.Equal(began) {
		p.instant = began
	}
}

// write proposes a new value. It enters the history when the first program sees it.
func (p *delayProgram) write(ctx context.Context) {
	w := p.w
	if w.quiet || w.structure.silent > 0 {
		return
	}
	w.proposed = append(w.proposed, w.now)
	value := uint64(len(w.proposed))
	_, err := p.m.Subscription().ProposeAndWait(ctx, binary.BigEndian.AppendUint64(nil, value))
	if p.noteDeletion(err); err == nil && !slices.Contains(w.histories.of(p.incarnation()).values, value) {
		w.failf(p.n, "value %d was acknowledged before it was applied", value)
	}
}

func (p *delayProgram) Apply(_ uint64, changes [][]byte) []any {
	w := p.w
	h := w.histories.of(p.incarnation())
	for _, change := range changes {
		value := binary.BigEndian.Uint64(change)
		if p.count++; p.count > uint64(len(h.values)) {
			w.seen["writes"]++
			h.values = append(h.values, value)
			w.histories.add(p.birth, delayOp{opWrite, p.count, p.n.number, w.proposed[value-1], w.now})
		} else if h.values[p.count-1] != value {
			w.failf(p.n, "change %d is %d, and %d elsewhere", p.count, value, h.values[p.count-1])
		}
	}
	return nil
}

func (p *delayProgram) snapshot() []byte { return binary.BigEndian.AppendUint64(nil, p.count) }

func (p *delayProgram) Capture() (func(io.Writer) error, error) {
	data := p.snapshot()
	return func(w io.Writer) error { _, err := w.Write(data); return err }, nil
}

func (p *delayProgram) Restore(from io.Reader) error {
	data, err := io.ReadAll(from)
	if err == nil {
		p.load(data)
	}
	return err
}

func (p *delayProgram) load(data []byte) {
	if p.count = 0; len(data) > 0 {
		p.count = binary.BigEndian.Uint64(data)
	}
	if p.count > 0 {
		p.w.seen["restores"]++
	}
	if p.count > uint64(len(p.w.histories.of(p.incarnation()).values)) {
		p.w.failf(p.n, "a snapshot holds %d changes, which nobody has applied", p.count)
	}
}
