package claims

import (
	"bytes"
	"fmt"
	"runtime"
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

// conflicts reports whether one of the claims keeps a later claim c waiting.
func (m model) conflicts(c Claim) bool {
	return slices.ContainsFunc(m, func(before Claim) bool { return before.Key == c.Key && (!before.Shared || !c.Shared) })
}

func (m *model) apply(number, session uint64, cmd *claimspb.Command) result {
	id := lease.ID{Session: cmd.Session, Serial: cmd.Serial}
	at := slices.IndexFunc(*m, func(c Claim) bool { return c.ID == id })
	added := Claim{number, id, string(cmd.Name), cmd.Value, string(cmd.Key), cmd.Shared}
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
	case cmd.Op == claimspb.Command_ADD_IF_EMPTY && m.conflicts(added):
		return result{err: ErrLocked}
	case slices.ContainsFunc(*m, func(c Claim) bool { return c.Name != "" && c.Name == string(cmd.Name) }):
		return result{err: ErrNameTaken}
	default:
		granted := !m.conflicts(added)
		*m = append(*m, added)
		return result{token: number, granted: granted}
	}
	return result{}
}

func TestModel(t *testing.T) {
	for _, kind := range []base.Kind{base.Lock, base.Election, base.Group, base.LockSet} {
		t.Run(kind.String(), func(t *testing.T) {
			rig.Seeds(t, func(t *testing.T, seed uint64) { runModel(t, kind, seed) })
		})
	}
}

func runModel(t *testing.T, kind base.Kind, seed uint64) {
	format, m := formatOf(kind), newMachine(kind)
	d := rig.NewDriver[result](t, seed, base.NewReplica(format, m), base.NewReplica(format, newMachine(kind)))
	generate := func() *claimspb.Command {
		cmd := &claimspb.Command{Op: claimspb.Command_Op(1 + d.IntN(4)), Session: 1 + d.Uint64N(3), Serial: 1 + d.Uint64N(3)}
		if kind != base.Lock {
			cmd.Value = []byte{byte(d.Uint32())}
		}
		if kind == base.Group {
			cmd.Name = []byte{0xff, byte(d.IntN(5))}
		}
		if kind == base.LockSet {
			cmd.Key, cmd.Shared, cmd.Serial = []byte{0xff, byte(d.IntN(2))}, d.IntN(3) > 0, 1+d.Uint64N(6)
		}
		return cmd
	}
	var want model
	granted, newest := make(map[uint64]bool), make(map[string]uint64) // by token, and by key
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
			rig.Equal(t, got.granted, expected.granted)
		}
		rig.Equal(t, slices.SortedFunc(slices.Values(m.all()), byToken), want)
		if kind != base.LockSet {
			rig.Equal(t, m.first(structures.MaxLeases), want)
		}
		queues := make(map[string]Queue)
		for i, c := range want {
			q, holds := queues[c.Key], !want[:i].conflicts(c)
			rig.Equal(t, m.isGranted(c.ID), holds)
			if holds && !granted[c.Token] {
				rig.Equal(t, c.Token > newest[c.Key], true)
				granted[c.Token], newest[c.Key] = true, c.Token
			}
			if q.Granted == 0 {
				q.Head = c
			}
			if holds {
				q.Granted++
			} else {
				q.Waiting++
			}
			queues[c.Key] = q
		}
		for key := range newest {
			rig.Equal(t, m.queue(key), queues[key])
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
	format, ahead, behind := formatOf(base.Lock), newMachine(base.Lock), newMachine(base.Lock)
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
	m := newMachine(base.Lock)
	for serial := range uint64(structures.MaxLeases) {
		rig.Is(t, add(t, m, serial+1), nil)
	}
	rig.Is(t, add(t, m, structures.MaxLeases+1), structures.ErrFull)
}

func TestFreeKeysTakeNoMemory(t *testing.T) {
	const keys = 20_000
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	m, before := newMachine(base.LockSet), heap()
	for _, op := range []claimspb.Command_Op{claimspb.Command_ADD, claimspb.Command_REMOVE} {
		for serial := uint64(1); serial <= keys; serial++ {
			cmd := claimspb.Command{Op: op, Session: 1, Serial: serial, Key: fmt.Append(nil, serial)}
			rig.Is(t, m.Apply(copycat.Commit{First: serial, Session: 1}, rig.Must(cmd.Marshal())(t)).err, nil)
		}
	}
	if grown := heap() - before; grown > 8*keys || m.Size() != 0 {
		t.Errorf("the heap grew by %d bytes, and the size is %d", grown, m.Size())
	}
}
