package claims

import (
	"bytes"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat"
	rig "github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/claimspb"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// model is the list as a plain slice.
type model []Claim

func (m *model) apply(number, session uint64, cmd *claimspb.Command) result {
	id := lease.ID{Session: cmd.Session, Serial: cmd.Serial}
	at := slices.IndexFunc(*m, func(c Claim) bool { return c.ID == id })
	adds := cmd.Op == claimspb.Command_ADD || cmd.Op == claimspb.Command_ADD_IF_EMPTY
	switch {
	case adds && at >= 0:
		return result{err: structures.ErrInvalid}
	case adds && session != cmd.Session, !adds && at < 0:
		return result{err: structures.ErrSessionLost}
	case cmd.Op == claimspb.Command_UPDATE:
		(*m)[at].Value = cmd.Value
	case cmd.Op == claimspb.Command_REMOVE:
		*m = slices.Delete(*m, at, at+1)
	case cmd.Op == claimspb.Command_ADD_IF_EMPTY && len(*m) > 0:
		return result{err: ErrLocked}
	case slices.ContainsFunc(*m, func(c Claim) bool { return c.Name != "" && c.Name == string(cmd.Name) }):
		return result{err: ErrNameTaken}
	default:
		*m = append(*m, Claim{number, id, string(cmd.Name), cmd.Value})
		return result{token: number}
	}
	return result{}
}

func TestModel(t *testing.T) {
	for _, kind := range []base.Kind{base.Lock, base.Election, base.Group} {
		t.Run(kind.String(), func(t *testing.T) {
			rig.Seeds(t, func(t *testing.T, seed uint64) { runModel(t, kind, seed) })
		})
	}
}

func runModel(t *testing.T, kind base.Kind, seed uint64) {
	format, m := base.Format{Kind: kind, Version: formatVersion}, newMachine()
	d := rig.NewDriver[result](t, seed, base.NewReplica(format, m), base.NewReplica(format, newMachine()))
	generate := func() *claimspb.Command {
		cmd := &claimspb.Command{Op: claimspb.Command_Op(1 + d.IntN(4)), Session: 1 + d.Uint64N(3), Serial: 1 + d.Uint64N(3)}
		if kind != base.Lock {
			cmd.Value = []byte{byte(d.Uint32())}
		}
		if kind == base.Group {
			cmd.Name = []byte{0xff, byte(d.IntN(5))}
		}
		return cmd
	}
	var want model
	var holder Claim
	for range 400 {
		cmd := generate()
		switch n := d.IntN(30); n {
		case 0:
			d.Session(cmd.Session, copycat.SessionOpened)
		case 1, 2:
			d.Session(cmd.Session, []copycat.SessionChange{copycat.SessionClosed, copycat.SessionExpired}[n-1])
			want = slices.DeleteFunc(want, func(c Claim) bool { return c.ID.Session == cmd.Session })
		default:
			session := cmd.Session + uint64(n/28) // sometimes a later one
			expected := want.apply(d.Next.First, session, cmd)
			got := d.Apply(session, rig.Must(format.Command(cmd))(t))
			rig.Is(t, got.err, expected.err)
			rig.Equal(t, got.token, expected.token)
		}
		rig.Equal(t, m.first(structures.MaxLeases), want)
		if head := m.head(); head.Token != 0 && head.Token != holder.Token {
			if head.Token < holder.Token || m.byToken.Has(holder) {
				t.Fatalf("hold %+v overlaps %+v", head, holder)
			}
			holder = head
		}
	}
	for range 100 {
		d.ApplyCorrupt(1, rig.Must(format.Command(generate()))(t))
	}
}

func add(t *testing.T, m *machine, serial uint64) error {
	cmd := claimspb.Command{Op: claimspb.Command_ADD, Session: 1, Serial: serial}
	return m.Apply(copycat.Commit{First: serial, Session: 1}, rig.Must(cmd.Marshal())(t)).err
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestSnapshotWakesTheNewHead(t *testing.T) {
	format, ahead, behind := base.Format{Kind: base.Lock, Version: formatVersion}, newMachine(), newMachine()
	rig.Is(t, add(t, ahead, 1), nil)
	rig.Is(t, add(t, ahead, 2), nil)
	first, second := behind.waiters.add(lease.ID{Session: 1, Serial: 1}), behind.waiters.add(lease.ID{Session: 1, Serial: 2})
	var snapshot bytes.Buffer
	rig.Is(t, rig.Must(base.NewReplica(format, ahead).Capture())(t)(&snapshot), nil)
	rig.Is(t, base.NewReplica(format, behind).Restore(&snapshot), nil)
	rig.Equal(t, isClosed(first), true)
	behind.OnSession(copycat.Commit{Session: 1}, copycat.SessionExpired)
	rig.Equal(t, isClosed(second), false)
}

func TestListIsBounded(t *testing.T) {
	m := newMachine()
	for serial := range uint64(structures.MaxLeases) {
		rig.Is(t, add(t, m, serial+1), nil)
	}
	rig.Is(t, add(t, m, structures.MaxLeases+1), structures.ErrFull)
}
