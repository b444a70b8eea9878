package sharded

import (
	"bytes"
	"errors"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// displace writes so many idempotency keys that no earlier one is among its shard's latest.
func (c *cluster) displace(node int) {
	var writers errgroup.Group
	for writer := range 256 {
		writers.Go(func() (err error) {
			for i := 0; i < 256 && err == nil; i++ {
				_, err = c.stores[node].Delete(c.ctx, "absent/"+strconv.Itoa(writer), WithIdempotencyKey(strconv.Itoa(i)))
			}
			return err
		})
	}
	modelrig.Is(c.t, writers.Wait(), nil)
}

// repeat puts ten keys under a prefix with an idempotency key, and returns how many of the puts were recognized.
func (c *cluster) repeat(prefix string) (replayed int) {
	for i := range 10 {
		if c.put(0, prefix+testKey(i), "placed", WithIdempotencyKey("place")).Replayed {
			replayed++
		}
	}
	return replayed
}

func TestIdempotencyKeysLastForTheirWindow(t *testing.T) {
	long.Medium(t)
	c := start(t, 1, 1, WithShards(1), WithDeduplicationWindow(time.Hour))
	c.repeat("hour/") // the shard's very first keys
	reopen := func(opts ...Option) {
		modelrig.Is(t, c.stores[0].Close(c.ctx), nil)
		c.opts = opts
		modelrig.Is(t, c.open(0), nil)
	}
	reopen(WithDeduplicationWindow(0))
	c.repeat("none/")
	modelrig.Equal(t, c.repeat("none/"), 10)
	reopen()
	c.repeat("default/")
	c.put(0, "default/"+testKey(0), "paid")
	c.displace(0)
	c.AdvanceTime(time.Minute)
	modelrig.Equal(t, []int{c.repeat("hour/"), c.repeat("default/"), c.repeat("none/")}, []int{10, 10, 0})
	modelrig.Equal(t, c.get(0, "default/"+testKey(0)).Value, "paid")

	modelrig.Is(t, c.stores[0].Grow(c.ctx, 2), nil)
	backup := c.backup()
	c = serve(t, copycattest.StartCluster(t, 1, func(cfg *copycat.Config) {
		modelrig.Must(copycat.Restore(c.ctx, bytes.NewReader(backup), cfg.CopyCatDataDir, copycat.RestoreOptions{}))(t)
	}), 1)
	modelrig.Equal(t, []int{c.repeat("hour/"), c.repeat("default/")}, []int{10, 10})
	c.AdvanceTime(30 * time.Minute)
	modelrig.Equal(t, []int{c.repeat("hour/"), c.repeat("default/")}, []int{10, 0})
}

func TestFullShardRefusesNewIdempotencyKeys(t *testing.T) {
	long.Only(t)
	c := start(t, 1, 1, WithShards(1))
	c.repeat("")
	r := c.stores[0].host.replicas[0].Load()
	modelrig.Is(t, r.handle.Exclusive(func() { // the only copy takes these much faster without the log
		for token := range uint64(base.MaxRememberedKeys) {
			w := &pb.Write{Writes: []*kvpb.Write{{Type: kvpb.Write_DELETE, Key: []byte("absent")}}, Token: token}
			r.state.Apply(copycat.Commit{Time: time.Now()}, base.Encode(&pb.Command{Write: w}))
		}
	}), nil)
	_, err := c.stores[0].Put(c.ctx, "new", "", WithIdempotencyKey("new"))
	modelrig.Is(t, err, ErrFull)
	modelrig.Equal(t, errors.Is(err, structures.ErrOutcomeUnknown), false)

	// The refusal says nothing about an earlier attempt, which may commit when a window has ended.
	write := &pb.Command{Write: &pb.Write{Writes: []*kvpb.Write{{Key: []byte("new")}}, Token: 1}}
	_, err = c.stores[0].router.follow(c.ctx, &attempts{req: &pb.Request{Type: pb.Request_COMMAND, Command: write}, unknown: true}, 0)
	modelrig.Is(t, err, ErrFull)
	modelrig.Is(t, err, structures.ErrOutcomeUnknown)

	modelrig.Is(t, getError(c.stores[0].Get(c.ctx, "new", copycat.Linearizable)), ErrNotFound)
	modelrig.Equal(t, c.repeat(""), 10)
	c.put(0, "without an idempotency key", "")
	c.AdvanceTime(base.DefaultWindow + time.Minute)
	c.put(0, "new", "", WithIdempotencyKey("new"))
}

func TestInvalidWindowIsRefused(t *testing.T) {
	for _, window := range []time.Duration{-1, base.LongestDuration + 1} {
		modelrig.Is(t, modelrig.Err(newOptions([]Option{WithDeduplicationWindow(window)})), structures.ErrInvalid)
	}
}
