package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/memfs"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/snapshot"
	"github.com/copycat-replication/copycat/wal"
)

// round is three hosts on one thread, with all that a change takes but the system's
// calls and the changes of goroutines: the steps, the messages, the logs in memory.
type round struct {
	b     testing.TB
	now   time.Time
	nodes []*roundNode
	sent  []roundMessage
	steps int
	said  int
}

type roundNode struct {
	fixture.NoHints
	*round
	number int
	log    *wal.Log
	host   *Host
	wrote  atomic.Bool // something was given to the log
}

// roundLog is a node's log.
type roundLog struct {
	*wal.Log
	n *roundNode
}

func (l roundLog) Submit(updates []wal.Update, done func(error)) {
	l.Log.Submit(updates, done)
	l.n.wrote.Store(true) // calls of a host come from other goroutines
}

type roundMessage struct {
	from, to int
	m        api.Message
}

func (r *round) Now() time.Time { return r.now }

func (n *roundNode) Send(to id.Node, m api.Message) error {
	for _, o := range n.nodes {
		if fixture.NodeN(o.number) == to {
			n.sent = append(n.sent, roundMessage{n.number, o.number, m})
		}
	}
	return nil
}

func (*roundNode) HasRoom(id.Node, id.Group, int, bool) bool { return true }
func (*roundNode) Flush()                                    {}
func (*roundNode) Holders(id.Structure) []id.Node            { return nil }

func (n *roundNode) Nodes() (all []api.Node) {
	for _, o := range n.nodes {
		all = append(all, api.Node{ID: fixture.NodeN(o.number), Incarnation: 1, DataCenter: fmt.Sprint(o.number), Capacity: 1})
	}
	return all
}

func (*roundNode) Call(context.Context, id.Node, uint16, []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

func (*roundNode) Fetch(context.Context, id.Node, []byte) (io.ReadCloser, error) {
	return nil, errors.ErrUnsupported
}

func newRound(b testing.TB) *round {
	r := &round{b: b, now: time.Unix(1e9, 0)}
	for i := range 3 {
		n := &roundNode{round: r, number: i + 1}
		fs := memfs.New()
		var err error
		if n.log, err = wal.Open(wal.Options{FS: fs, Dir: "wal"}); err != nil {
			b.Fatal(err)
		}
		snaps, err := snapshot.OpenStore(snapshot.Options{FS: fs, Dir: "snapshots"})
		if err != nil {
			b.Fatal(err)
		}
		r.nodes = append(r.nodes, n)
		n.host, err = NewHost(Config{Node: fixture.NodeN(n.number), Incarnation: 1, Log: roundLog{n.log, n}, Snapshots: snaps, Network: n, Directory: n, Clock: r, QuietAfter: -1})
		if err != nil {
			b.Fatal(err)
		}
	}
	return r
}

func (n *roundNode) work() {
	for n.host.Step() {
		n.steps++
	}
}

// settle goes on until nothing is under way: each message, and each sync, by itself.
func (r *round) settle() {
	for again := true; again; {
		again = false
		for len(r.sent) > 0 {
			x := r.sent[0]
			r.sent = r.sent[1:]
			to := r.nodes[x.to-1]
			to.host.HandleMessage(fixture.NodeN(x.from), x.m)
			to.work()
			r.said++
			again = true
		}
		for _, n := range r.nodes {
			if !n.wrote.Swap(false) {
				continue
			}
			if _, err := n.log.Flush(); err != nil {
				r.b.Fatal(err)
			}
			n.work()
			again = true
		}
	}
}

// tick lets a tick of the clock pass.
func (r *round) tick() {
	r.now = r.now.Add(100 * time.Millisecond)
	for _, n := range r.nodes {
		n.host.Tick()
		n.work()
		r.settle()
	}
}

// wait has a call come to its end.
func (r *round) wait(f func() error) {
	done := make(chan error, 1)
	go func() { done <- f() }()
	for {
		for _, n := range r.nodes {
			n.work()
		}
		r.settle()
		select {
		case err := <-done:
			if err != nil {
				r.b.Fatal(err)
			}
			return
		case <-time.After(10 * time.Microsecond):
		}
	}
}

// found makes structures of three voters, each with a subscriber, and returns those at their leaders.
func (r *round) found(structures int) (leaders []*Manual) {
	leaders = make([]*Manual, structures)
	var subs []*Manual
	for i := range leaders {
		g := api.Genesis{Group: id.Group{Structure: id.Structure{7, byte(i), byte(i >> 8)}}, Token: api.Token{1, byte(i), byte(i >> 8)}, Members: map[id.Replica]id.Node{1: fixture.NodeN(1), 2: fixture.NodeN(2), 3: fixture.NodeN(3)}}
		for _, n := range r.nodes {
			r.wait(func() error { return n.host.Prepare(g) })
		}
		for _, n := range r.nodes {
			r.wait(func() error { return n.host.StartPrepared(context.Background(), g.Token, id.Incarnation{Birth: 2}) })
		}
		for _, n := range r.nodes {
			sub, err := n.host.SubscribeManually(api.SubscriptionConfig{Structure: g.Group.Structure, Provider: func() ([]byte, error) { return nil, nil }})
			if err != nil {
				r.b.Fatal(err)
			}
			subs = append(subs, sub)
		}
	}
	poll := func() {
		for _, s := range subs {
			for ok := true; ok; {
				var p []byte
				if p, ok, _ = s.Poll(); ok && p == nil {
					if _, err := s.Consume(); err != nil {
						r.b.Fatal(err)
					}
				}
			}
		}
	}
	for range 60 {
		r.tick()
		poll()
	}
	for i := range leaders {
		for k, n := range r.nodes {
			if g := n.host.registry.current[id.Structure{7, byte(i), byte(i >> 8)}]; g.Status().IsLeader {
				leaders[i] = subs[3*i+k]
			}
		}
	}
	return leaders
}

// TestAllocationsInABatch: in one of a thousand, a proposal takes less than one, on its leader and both followers together, until
// it is delivered. Not parallel: allocations are the process's.
func TestAllocationsInABatch(t *testing.T) {
	const batch = 1024
	r := newRound(t)
	leader, payload := r.found(1)[0], make([]byte, 128)
	allocations := testing.AllocsPerRun(20, func() {
		for range batch {
			if err := leader.Offer(payload); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range r.nodes {
			n.work()
		}
		r.settle()
		for range batch {
			if p, _, _ := leader.Poll(); p == nil {
				t.Fatal("the batch has not come back")
			}
		}
	}) / batch
	if t.Logf("%.2f allocations for each proposal", allocations); allocations >= 1 {
		t.Fail()
	}
}

// BenchmarkRound is a change of 128 bytes in one of so many structures, each of
// three voters with a subscriber, alone on its way through all of them. With few
// structures a tick passes with every thousandth change; with 256 and more there is
// one for each change of a structure, as if each changed ten times a second.
func BenchmarkRound(b *testing.B) {
	for _, c := range [][2]int{{1, 1000}, {64, 1000}, {256, 256}, {1000, 1000}} {
		structures, changes := c[0], c[1]
		b.Run(fmt.Sprint(structures), func(b *testing.B) {
			r := newRound(b)
			leaders := r.found(structures)
			payload := make([]byte, 128)
			r.steps, r.said = 0, 0
			b.ReportAllocs()
			b.ResetTimer()
			for i := range b.N {
				if err := leaders[i%structures].Offer(payload); err != nil {
					b.Fatal(err)
				}
				for _, n := range r.nodes {
					n.work()
				}
				r.settle()
				if i%changes == changes-1 {
					r.tick()
				}
			}
			b.ReportMetric(float64(r.steps)/float64(b.N), "steps/op")
			b.ReportMetric(float64(r.said)/float64(b.N), "messages/op")
		})
	}
}
