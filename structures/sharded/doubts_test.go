package sharded

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
)

// detour stands between one router and the servers, and can hold back a write.
type detour struct {
	mu     sync.Mutex
	refuse bool               // the servers refuse fences
	tokens int                // counts the writes that had an idempotency token
	giveUp context.CancelFunc // of the write to hold back
	held   func()             // delivers that write
}

func (d *detour) handler(c *cluster, server *host) copycat.CallHandler {
	return func(ctx context.Context, request []byte) ([]byte, error) {
		var req pb.Request
		if err := req.Unmarshal(request); err != nil {
			return nil, err
		}
		d.mu.Lock()
		if w := req.Command.GetWrite(); w != nil && w.Token != 0 {
			d.tokens++
		}
		if d.refuse && req.Type == pb.Request_FENCE {
			req.Type = pb.Request_UNKNOWN
		}
		giveUp := d.giveUp
		if giveUp != nil {
			d.giveUp, d.held = nil, func() { server.serve(c.ctx, &req) }
		}
		d.mu.Unlock()
		if giveUp != nil {
			giveUp()
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return server.serve(ctx, &req).Marshal()
	}
}

// abandon gives up a Put when it reaches a server, and returns a function that lets the server execute it.
func (d *detour) abandon(c *cluster, s *Store[string], key string, opts ...WriteOption) (deliver func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	d.mu.Lock()
	d.giveUp = cancel
	d.mu.Unlock()
	modelrig.Is(c.t, modelrig.Err(s.Put(ctx, key, "abandoned", opts...)), structures.ErrOutcomeUnknown)
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.held
}

// startDetour returns a node that holds no shard, and whose requests take a detour.
func startDetour(t *testing.T, c *cluster) (node int, d *detour) {
	d = &detour{}
	node = slices.IndexFunc(c.stores, func(s *Store[string]) bool { return hosted(s) == 0 })
	for i, server := range c.stores {
		modelrig.Must(copycat.HandleCalls(c.Nodes[i], "detour", d.handler(c, server.host)))(t)
	}
	c.stores[node].router.service = "detour"
	c.settle(node, len(c.stores))
	return node, d
}

// warmUp puts a key through each server. Afterwards the node's router knows what each says about its session.
func (c *cluster) warmUp(node int, key string) {
	r := c.stores[node].router.route(0)
	for i := range r.nodes {
		r.start.Store(uint32(i))
		c.put(node, key, "kept")
	}
}

func TestAbandonedWriteNeverLandsAfterALaterCall(t *testing.T) {
	simulate(t, 4, 4, func(t *testing.T, c *cluster) {
		node, d := startDetour(t, c)
		s := c.stores[node]
		laterCalls := map[string]func(key string){
			"get":  func(key string) { modelrig.Equal(t, c.get(node, key).Value, "kept") },
			"list": func(key string) { modelrig.Equal(t, c.list(node, key)[0].Value, "kept") },
			"put":  func(key string) { c.put(node, key, "kept") },
		}
		check := func(key string, later func(key string), opts ...WriteOption) {
			c.warmUp(node, key)
			deliver := d.abandon(c, s, key, opts...)
			later(key)
			deliver()
			if got := c.get(node, key).Value; got != "kept" || s.router.ledgers[0].pending.Load() {
				t.Errorf("%s: value %q, doubts %v", key, got, s.router.ledgers[0].doubts)
			}
		}
		for name, later := range laterCalls {
			check(name, later)
		}

		check("keyed", laterCalls["get"], WithIdempotencyKey("once"))
		modelrig.Equal(t, c.put(node, "keyed", "abandoned", WithIdempotencyKey("once")).Replayed, false)

		c.warmUp(node, "early")
		d.abandon(c, s, "early")()
		modelrig.Equal(t, c.get(node, "early").Value, "abandoned")
	}, WithShards(1))
}

// A token would take the place of a caller's idempotency key among the shard's receipts.
func TestPlainWritesHaveNoToken(t *testing.T) {
	simulate(t, 4, 4, func(t *testing.T, c *cluster) {
		node, d := startDetour(t, c)
		for i := range 5 {
			c.put(node, testKey(i), "v")
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		modelrig.Equal(t, d.tokens, 0)
	}, WithShards(1))
}

func TestRefusedFenceKeepsTheDoubt(t *testing.T) {
	simulate(t, 4, 4, func(t *testing.T, c *cluster) {
		node, d := startDetour(t, c)
		s := c.stores[node]
		c.warmUp(node, "k")
		d.abandon(c, s, "k")
		d.mu.Lock()
		d.refuse = true
		d.mu.Unlock()
		if _, err := s.Put(c.ctx, "k", "next"); err == nil || !s.router.ledgers[0].pending.Load() {
			t.Errorf("the next write returns %v, and leaves the doubts %v", err, s.router.ledgers[0].doubts)
		}
	}, WithShards(1))
}

// The server's own writes need no new session.
func TestLocalAbandonedWritesKeepTheSession(t *testing.T) {
	c := start(t, 1, 1, WithShards(1))
	c.put(0, "k", "first")
	s := c.stores[0]
	session := s.host.replicas[0].Load().current.Load()
	for wait := time.Microsecond; wait < 5*time.Millisecond; wait += wait / 4 {
		ctx, cancel := context.WithTimeout(c.ctx, wait)
		_, _ = s.Put(ctx, "k", wait.String()) // either outcome will do
		cancel()
		seen := c.get(0, "k")
		c.put(0, "other", "flush")
		modelrig.Equal(t, c.get(0, "k"), seen)
	}
	modelrig.Is(t, session.Err(), nil)
}
