package value

import (
	"cmp"
	"context"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/changes"
	"github.com/copycat-replication/copycat/structures/internal/valuepb"
)

// register is the untyped handle behind Value and Counter.
type register struct {
	*base.Handle[result]
	machine *machine
	limit   base.Limit
}

func openRegister(ctx context.Context, cc copycat.CopyCat, kind base.Kind, name string, o options) (register, error) {
	m := newMachine()
	o.Format, o.Name = base.Format{Kind: kind, Version: formatVersion}, name
	o.Subscribe = append(m.events.Options(), o.Subscribe...)
	h, err := base.Open(ctx, cc, o.Config, m)
	return register{h, m, o.Limit}, err
}

func (r register) get(ctx context.Context, level []copycat.ReadLevel) (state valuepb.State, err error) {
	err = r.Read(ctx, level, func() { state = r.machine.state })
	return state, r.Wrap("get", err)
}

func (r register) change(ctx context.Context, op string, cmd valuepb.Command) (valuepb.State, error) {
	result, err := r.ProposeWithin(ctx, r.limit, base.VersionFor(cmd.Value), &cmd)
	return result.state, r.Wrap(op, cmp.Or(err, result.err))
}

func (r register) watch(ctx context.Context, report func(valuepb.State) bool) error {
	err := changes.Watch(ctx, r.machine.events, changes.Watcher[valuepb.State, valuepb.State]{
		Load: func() (state valuepb.State, revision uint64, err error) {
			err = r.View(func() { state = r.machine.state })
			return state, state.Revision, err
		},
		OnState: report, OnEvent: report,
	})
	if err != nil {
		return r.Wrap("watch", cmp.Or(r.Err(), err))
	}
	return nil
}
