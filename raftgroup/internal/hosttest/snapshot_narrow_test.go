package hosttest_test

import (
	"context"
	"io"
	"math"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// narrowNet is a node's network with a slow line that snapshots share with all else.
type narrowNet struct{ slowLineNet }

func (n narrowNet) Fetch(ctx context.Context, to id.Node, request []byte) (io.ReadCloser, error) {
	in, err := n.Network.Fetch(ctx, to, request)
	if err != nil {
		return nil, err
	}
	n.line.count(1)
	return &narrowStream{ReadCloser: in, line: n.line}, nil
}

func (l *slowLine) count(streams int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.streams += streams
}

// narrowStream is a snapshot on its way over the line.
type narrowStream struct {
	io.ReadCloser
	line   *slowLine
	closed bool
}

func (s *narrowStream) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)
	l := s.line
	l.mu.Lock()
	others := l.streams - 1
	if l.waiting > 0 {
		others++
	}
	took := l.takes(n, others)
	l.mu.Unlock()
	time.Sleep(took)
	return n, err
}

func (s *narrowStream) Close() error {
	if !s.closed {
		s.closed = true
		s.line.count(-1)
	}
	return s.ReadCloser.Close()
}

// bulky is a subscriber whose state is large, and whose changes are.
type bulky struct {
	sub   *raftgroup.Subscription
	state atomic.Int64 // its size
	loads atomic.Int64
	ended atomic.Bool // write returns
}

func newBulky(t *testing.T, n *rig.Node, s id.Structure, state int) *bulky {
	b := &bulky{}
	b.state.Store(int64(state))
	sub, err := n.Host.Subscribe(api.SubscriptionConfig{Structure: s, AllowEmpty: true, Provider: func() ([]byte, error) { return make([]byte, b.state.Load()), nil }})
	if err != nil {
		t.Fatal(err)
	}
	b.sub = sub
	go func() {
		for p := range sub.Commits() {
			if p == nil {
				b.loads.Add(1)
				_, _ = sub.Consume() // fails when the node stops
			}
		}
	}()
	return b
}

// write proposes so many bytes a second.
func (b *bulky) write(rate int, lasts time.Duration) {
	const size = 64 << 10
	for began, n := time.Now(), 0; time.Since(began) < lasts && !b.ended.Load(); n++ {
		b.sub.Propose() <- make([]byte, size)
		time.Sleep(time.Until(began.Add(time.Duration(n*size) * time.Second / time.Duration(rate))))
	}
}

// TestCatchUpOverANarrowLink: a member that was away needs a snapshot, over a link that carries
// a third more than is written meanwhile. It needs no other one, neither before it has caught up
// nor when it fetches those that are made later.
func TestCatchUpOverANarrowLink(t *testing.T) {
	long.Only(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rig.New(t, 3, 1)
		c.Net.KeepOrder()
		behind := c.Nodes[2]
		line := &slowLine{to: behind.ID, rate: 1 << 20, limit: 512 << 10}
		c.Tune = func(cfg *raftgroup.Config) {
			cfg.CompactionTail, cfg.CompactionBytes = 1, 1<<20
			if cfg.Network = (slowLineNet{cfg.Network, line}); cfg.Node == behind.ID {
				cfg.Network = narrowNet{slowLineNet{behind.Endpoint, line}}
			}
		}
		c.StartAll()
		defer c.StopAll()
		s := rig.Structure(9)
		c.Born(s, 3, api.Options{SnapshotBytes: 1 << 20})
		near, far := newBulky(t, c.Nodes[0], s, 4<<20), newBulky(t, behind, s, 4<<20)
		near.write(512<<10, 10*time.Second)
		for _, n := range c.Nodes[:2] {
			c.Net.Cut(n.ID, behind.ID)
			c.Net.Cut(behind.ID, n.ID)
		}
		near.write(4<<20, 4*time.Second)
		c.Net.Heal()
		before, least := far.loads.Load(), uint64(math.MaxUint64)
		for range 16 {
			near.write(line.rate*3/4, 2*time.Second)
			lacks := c.Nodes[0].Host.Groups()[0].Applied - behind.Host.Groups()[0].Applied
			least = min(least, lacks)
		}
		if least > 8 {
			t.Errorf("it always lacked %d entries or more", least)
		}
		if n := far.loads.Load() - before; n > 1 {
			t.Errorf("%d snapshots were needed", n)
		}
	})
}
