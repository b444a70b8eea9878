package queue

import (
	"bytes"
	"cmp"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/lease"
	"github.com/copycat-replication/copycat/structures/internal/queuepb"
)

// model is the queue as one slice, in which items in flight keep their place.
type model struct {
	items  []item
	limits queuepb.Limits
}

func (m *model) apply(number, session uint64, cmd *queuepb.Command) result {
	owner := lease.ID{Session: cmd.Session, Serial: cmd.Serial}
	owned := slices.IndexFunc(m.items, func(it item) bool { return it.owner == owner })
	switch {
	case cmd.Op == queuepb.Command_LIMIT:
		m.limits = queuepb.Limits{Items: cmp.Or(cmd.Limits.Items, m.limits.Items), Bytes: cmp.Or(cmd.Limits.Bytes, m.limits.Bytes)}
	case cmd.Op == queuepb.Command_PUT:
		size := uint64(len(cmd.Value))
		if size > m.limits.Bytes {
			return result{err: structures.ErrTooLarge}
		}
		for _, it := range m.items {
			size += uint64(len(it.value))
		}
		if size > m.limits.Bytes || uint64(len(m.items)) >= m.limits.Items {
			return result{err: ErrFull}
		}
		m.items = append(m.items, item{id: number, value: cmd.Value})
		return result{item: m.items[len(m.items)-1]}
	case cmd.Op == queuepb.Command_TAKE:
		next := slices.IndexFunc(m.items, func(it item) bool { return it.owner == lease.ID{} && !slices.Contains(cmd.Skip, it.id) })
		switch {
		case session != cmd.Session:
			return result{err: structures.ErrSessionLost}
		case owned >= 0:
			return result{err: structures.ErrInvalid}
		case next < 0:
			return result{err: ErrEmpty}
		}
		m.items[next].owner = owner
		m.items[next].attempts++
		return result{item: m.items[next]}
	case owned < 0:
		return result{err: structures.ErrSessionLost}
	case cmd.Op == queuepb.Command_ACK:
		m.items = slices.Delete(m.items, owned, owned+1)
	case cmd.Op == queuepb.Command_UNDO:
		m.items[owned].attempts--
		fallthrough
	default:
		m.items[owned].owner = lease.ID{}
	}
	return result{}
}

func TestModel(t *testing.T) {
	rig.Seeds(t, func(t *testing.T, seed uint64) {
		m := newMachine()
		d := rig.NewDriver[result](t, seed, base.NewReplica(format, m), base.NewReplica(format, newMachine()))
		want := model{limits: m.limits}
		generate := func() *queuepb.Command {
			cmd := &queuepb.Command{
				Op: queuepb.Command_Op(1 + d.IntN(6)), Session: 1 + d.Uint64N(2), Serial: 1 + d.Uint64N(2),
				Value:  bytes.Repeat([]byte{byte(d.Uint32())}, 1+d.IntN(6)),
				Limits: &queuepb.Limits{Items: d.Uint64N(8), Bytes: d.Uint64N(30)},
			}
			if len(want.items) > 0 && d.IntN(4) == 0 {
				cmd.Skip = []uint64{want.items[0].id}
			}
			return cmd
		}
		for range 1000 {
			cmd := generate()
			switch n := d.IntN(40); n {
			case 0:
				d.Session(cmd.Session, copycat.SessionOpened)
			case 1, 2:
				d.Session(cmd.Session, []copycat.SessionChange{copycat.SessionClosed, copycat.SessionExpired}[n-1])
				for i, it := range want.items {
					if it.owner.Session == cmd.Session {
						want.items[i].owner = lease.ID{}
					}
				}
			default:
				session := cmd.Session + uint64(n/38) // sometimes a later one
				expected := want.apply(d.Next.First, session, cmd)
				got := d.Apply(session, rig.Must(format.Command(cmd))(t))
				rig.Is(t, got.err, expected.err)
				rig.Equal(t, got.item, expected.item)
			}
			rig.Equal(t, m.length(), len(want.items))
			for _, it := range want.items {
				got, _ := m.treeOf(it).Get(it)
				rig.Equal(t, got, it)
			}
		}
		for range 100 {
			d.ApplyCorrupt(1, rig.Must(format.Command(generate()))(t))
		}
	})
}
