package kv

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// lifetime is what a put gives a key beside its value.
type lifetime struct {
	expires time.Time
	lease   LeaseID
}

type modelLease struct {
	ttl     time.Duration
	expires time.Time
	keeper  uint64
	floor   time.Time
}

type modelReservation struct {
	key     string
	session uint64
	expires time.Time
	pause   bool
}

// guardModel specifies leases, fences, kept TTLs and reservations with Go maps.
type guardModel struct {
	*modelrig.Driver[kvstate.Outcome]
	t        *testing.T
	m        *Map[string]
	keys     map[string]lifetime
	leases   map[LeaseID]modelLease
	fences   map[string]uint64
	reserved map[uint64]modelReservation
	refusals map[kvstate.Reason]int
}

func TestGuardsModel(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	modelrig.Seeds(t, func(t *testing.T, seed uint64) {
		g := &guardModel{
			t: t, m: offline(t), keys: map[string]lifetime{}, leases: map[LeaseID]modelLease{}, fences: map[string]uint64{},
			reserved: map[uint64]modelReservation{}, refusals: map[kvstate.Reason]int{},
		}
		g.Driver = modelrig.NewDriver[kvstate.Outcome](t, seed, g.m.handle.Replica, offline(t).handle.Replica)
		g.expect(&kvpb.Command{Retention: &kvpb.Retention{Events: 4, Bytes: 1 << 10}}, nil)
		steps := []func(){g.put, g.put, g.put, g.put, g.renewKey, g.grant, g.changeLease, g.keepLeases, g.deleteFence, g.reserve, g.advance, g.endSession}
		for range 600 {
			steps[g.IntN(len(steps))]()
			g.compare()
		}
		equal(t, len(g.refusals), 4)
	})
}

func (g *guardModel) name() string       { return string(rune('a' + g.IntN(4))) }
func (g *guardModel) ttl() time.Duration { return time.Duration(1+g.IntN(4)) * time.Second }

// recent returns the number of a recent command, which may have been a grant or a reservation.
func (g *guardModel) recent() uint64 { return max(g.Next.First, 9) - 1 - g.Uint64N(8) }

// expect applies a command of session 1 or 2, and reports whether it had to succeed.
func (g *guardModel) expect(cmd *kvpb.Command, want *kvstate.Refusal) bool {
	out := g.Apply(1+g.Next.First%2, modelrig.Must(format.In(base.V3).Command(cmd))(g.t))
	modelrig.Equal(g.t, out.Refusal, want)
	equal(g.t, out.Applied, want == nil)
	if want != nil {
		g.refusals[want.Why]++
	}
	return want == nil
}

func (g *guardModel) blocker(ticket uint64, keys ...string) (refusal *kvstate.Refusal) {
	for _, older := range slices.Sorted(maps.Keys(g.reserved)) {
		if (ticket == 0 || older < ticket) && slices.Contains(keys, g.reserved[older].key) {
			refusal = &kvstate.Refusal{Why: kvstate.Reserved, Number: older}
		}
	}
	return refusal
}

func (g *guardModel) put() {
	key, fence, token, keep := g.name(), g.name(), g.Uint64N(6), g.IntN(3) == 0
	var life lifetime
	var opts []PutOption
	if g.IntN(2) == 0 {
		ttl := g.ttl()
		life.expires, opts = g.Next.Time.Add(ttl), append(opts, WithTTL(ttl))
	}
	if g.IntN(2) == 0 {
		life.lease = LeaseID(g.recent())
		opts = append(opts, WithLease(life.lease))
	}
	if token != 0 {
		opts = append(opts, WithFence(fence, token))
	}
	if keep {
		opts = append(opts, KeepTTL())
	}
	b := g.m.Batch().Put(key, "", opts...)
	b.cmd.Ticket = g.recent() * g.Uint64N(2)
	want := g.blocker(b.cmd.Ticket, key)
	if _, ok := g.leases[life.lease]; !ok && life.lease != 0 {
		want = &kvstate.Refusal{Why: kvstate.NoLease, Number: uint64(life.lease)}
	}
	if token != 0 && token < g.fences[fence] {
		want = &kvstate.Refusal{Why: kvstate.Fenced, Name: fence, Number: g.fences[fence]}
	}
	if !g.expect(&b.cmd, want) {
		return
	}
	if _, exists := g.keys[key]; !exists || !keep {
		g.keys[key] = life
	}
	g.fences[fence] = max(g.fences[fence], token)
	g.release(func(ticket uint64, _ modelReservation) bool { return ticket == b.cmd.Ticket })
}

func (g *guardModel) renewKey() {
	key, ttl, revision := g.name(), g.ttl(), g.m.state.Revision
	life, exists := g.keys[key]
	want := &kvstate.Refusal{Why: kvstate.NoKey, Name: key}
	if exists {
		want, g.keys[key] = nil, lifetime{g.Next.Time.Add(ttl), life.lease}
	}
	g.expect(&kvpb.Command{Writes: []*kvpb.Write{{Type: kvpb.Write_RENEW, Key: []byte(key), Ttl: int64(ttl)}}}, want)
	equal(g.t, g.m.state.Revision, revision)
}

func (g *guardModel) grant() {
	ttl := g.ttl()
	g.leases[LeaseID(g.Next.First)] = modelLease{ttl: ttl, expires: g.Next.Time.Add(ttl), floor: time.Unix(0, 0)}
	g.expect(&kvpb.Command{Lease: &kvpb.LeaseChange{Type: kvpb.LeaseChange_GRANT, Ttl: int64(ttl)}}, nil)
}

func (g *guardModel) attached(id LeaseID) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(g.keys)), func(key string) bool { return g.keys[key].lease != id })
}

func (g *guardModel) endLease(id LeaseID) {
	delete(g.leases, id)
	maps.DeleteFunc(g.keys, func(_ string, life lifetime) bool { return life.lease == id })
}

func (g *guardModel) changeLease() {
	id := LeaseID(g.recent())
	cmd := &kvpb.Command{Lease: &kvpb.LeaseChange{Id: uint64(id)}}
	switch l, ok := g.leases[id]; {
	case !ok:
		g.expect(cmd, &kvstate.Refusal{Why: kvstate.NoLease, Number: uint64(id)})
	case g.IntN(2) == 0:
		l.expires = later(l.expires, g.Next.Time.Add(l.ttl))
		g.leases[id] = l
		g.expect(cmd, nil)
	default:
		if cmd.Lease.Type = kvpb.LeaseChange_REVOKE; g.expect(cmd, g.blocker(0, g.attached(id)...)) {
			g.endLease(id)
		}
	}
}

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

func (g *guardModel) keepLeases() {
	const grace = time.Second / 2
	how, session, ids := kvpb.LeaseChange_KEEP+kvpb.LeaseChange_Type(g.IntN(2)), 1+g.Next.First%2, []uint64{0}
	for _, id := range slices.Sorted(maps.Keys(g.leases)) {
		if g.IntN(2) == 0 {
			continue
		}
		l := g.leases[id]
		switch full := g.Next.Time.Add(l.ttl); {
		case how == kvpb.LeaseChange_KEEP:
			if l.keeper != session {
				l.keeper, l.floor = session, l.expires
			}
			l.expires = later(l.expires, g.Next.Time.Add(l.ttl*14/10+grace))
		case l.keeper == session:
			if l.keeper = 0; l.expires.After(full) {
				l.expires = later(full, l.floor)
			}
		}
		g.leases[id], ids = l, append(ids, uint64(id))
	}
	g.expect(kvpb.Renewal(how, ids, grace), nil)
}

func (g *guardModel) deleteFence() {
	name := g.name()
	delete(g.fences, name)
	g.expect(&g.m.Batch().DeleteFence(name).cmd, nil)
}

func (g *guardModel) reserve() {
	ttl := g.ttl()
	r := modelReservation{g.name(), 1 + g.Next.First%2, g.Next.Time.Add(ttl), g.IntN(3) == 0}
	g.reserved[g.Next.First] = r
	spans := []*kvpb.SpanCondition{{Start: []byte(r.key), End: []byte(Key(r.key).End)}}
	g.expect(&kvpb.Command{Reserve: &kvpb.Reservation{Expires: int64(ttl), Spans: spans, PauseExpiry: r.pause}}, nil)
}

func (g *guardModel) release(ends func(uint64, modelReservation) bool) {
	for ticket, r := range g.reserved {
		if ends(ticket, r) {
			if delete(g.reserved, ticket); r.pause {
				g.expire()
			}
		}
	}
}

func (g *guardModel) expire() {
	maps.DeleteFunc(g.keys, func(_ string, life lifetime) bool { return !life.expires.IsZero() && !life.expires.After(g.Next.Time) })
	for id, l := range g.leases {
		if !l.expires.After(g.Next.Time) {
			g.endLease(id)
		}
	}
}

func (g *guardModel) advance() {
	g.Advance(time.Second)
	g.release(func(_ uint64, r modelReservation) bool { return !r.expires.After(g.Next.Time) })
	if !slices.ContainsFunc(slices.Collect(maps.Values(g.reserved)), func(r modelReservation) bool { return r.pause }) {
		g.expire()
	}
}

func (g *guardModel) endSession() {
	session := 1 + g.Uint64N(4)
	g.Session(session, copycat.SessionExpired)
	g.release(func(_ uint64, r modelReservation) bool { return r.session == session })
}

func (g *guardModel) compare() {
	keys := map[string]lifetime{}
	for _, e := range take(g.t, offlineView(g.m).Range(Span{}), all) {
		keys[e.Key] = lifetime{e.Expires, e.Lease}
	}
	modelrig.Equal(g.t, keys, g.keys)
	leases := map[LeaseID]modelLease{}
	for l := range g.m.state.Leases.All() {
		leases[LeaseID(l.ID)] = modelLease{time.Duration(l.TTL), time.Unix(0, l.Expires), uint64(l.Keeper), time.Unix(0, l.Floor)}
		same(g.t, g.m.state.Leases.Keys(l.ID), g.attached(LeaseID(l.ID)))
	}
	modelrig.Equal(g.t, leases, g.leases)
	for _, name := range []string{"a", "b", "c", "d"} {
		equal(g.t, g.m.state.Fences.Token(name), g.fences[name])
	}
}

func TestListMatchesModel(t *testing.T) {
	t.Parallel()
	modelrig.Seeds(t, func(t *testing.T, seed uint64) {
		m := offline(t)
		d := modelrig.NewDriver[kvstate.Outcome](t, seed, m.handle.Replica, offline(t).handle.Replica)
		text := func(most int) (s string) {
			for range d.IntN(most + 1) {
				s += []string{"a", "/", "\xff"}[d.IntN(3)]
			}
			return s
		}
		for range 60 {
			d.Apply(1, modelrig.Must(format.Command(&m.Batch().Put(text(4)+"a"[:d.IntN(2)]+"/", "").cmd))(t))
			v, prefix, delimiter := offlineView(m), text(2), text(2)
			var want []string
			for key := range v.Keys(Span{}) {
				if rest, ok := strings.CutPrefix(key, prefix); ok {
					if head, _, folded := strings.Cut(rest, delimiter); folded && delimiter != "" {
						key = fmt.Sprint(prefix, head, delimiter)
					}
					want = append(want, key)
				}
			}
			same(t, slices.Collect(v.List(prefix, delimiter)), slices.Compact(want))
		}
	})
}
