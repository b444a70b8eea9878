package cli

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/examples/kvstore/internal/api"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/kvclient"
	"github.com/copycat-replication/copycat/examples/kvstore/internal/local"
)

type scenario func(context.Context, *local.Cluster, *kvclient.Client) error

func test(ctx context.Context, flags *flag.FlagSet, args []string) error {
	args, err := operands(flags, args, "leaderFailure|replicationTest N")
	if err != nil {
		return err
	}
	play, ok := map[string]scenario{"leaderFailure": leaderFailure, "replicationTest": replicationTest}[args[0]]
	if !ok {
		return fmt.Errorf("test %q is neither leaderFailure nor replicationTest; %w", args[0], ErrUsage)
	}
	nodes, err := Number("for a majority to survive, N", args[1], 3, maxNodes)
	if err != nil {
		return err
	}
	if err = withCluster(ctx, nodes, 1, play); err == nil {
		say("PASS")
	}
	return err
}

// withCluster plays a scenario on a temporary cluster of real processes.
func withCluster(ctx context.Context, nodes, shards int, play scenario) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	c := &local.Cluster{Token: EnvToken()}
	if c.Dir, err = os.MkdirTemp("", "kvstore-"); err != nil {
		return err
	}
	defer func() {
		c.Stop()
		err = errors.Join(err, os.RemoveAll(c.Dir))
	}()
	say(fmt.Sprintf("== start %d servers", nodes))
	if err := c.Start(ctx, local.Names(nodes), shards); err != nil {
		return err
	}
	return play(ctx, c, c.Client())
}

func leaderFailure(ctx context.Context, c *local.Cluster, store *kvclient.Client) error {
	if err := killLeader(ctx, c, store, 0); err != nil {
		return err
	}
	written, err := store.Put(ctx, "after", []byte("true"), 0)
	if err == nil {
		say(fmt.Sprintf("a new write committed at revision %d", written.Revision))
	}
	return err
}

func replicationTest(ctx context.Context, c *local.Cluster, store *kvclient.Client) error {
	value := strconv.Quote(rand.Text())
	written, err := store.Put(ctx, "survivor", []byte(value), 0)
	if err != nil {
		return err
	}
	say("wrote " + value)
	if err := killLeader(ctx, c, store, written.Shard); err != nil {
		return err
	}
	for _, p := range c.Servers {
		one := kvclient.Client{Servers: []string{p.URL}, Token: c.Token}
		found, err := one.Get(ctx, "survivor", "linearizable")
		if err != nil {
			return fmt.Errorf("read through %s: %w", p.Name, err)
		}
		say(fmt.Sprintf("read  %s through %s (served by %s %s)", found.Value, p.Name, found.Role, found.Server))
		if string(found.Value) != value {
			return errors.New("the value did not survive")
		}
	}
	return nil
}

// killLeader kills the process that leads a shard and waits for a leader of a later term.
func killLeader(ctx context.Context, c *local.Cluster, store *kvclient.Client, shard int) error {
	var leader int
	var term uint64
	findLeader := func() error {
		status, err := store.Status(ctx)
		for _, s := range status.Shards {
			leader = slices.IndexFunc(c.Servers, func(p *local.Process) bool { return p.Name == s.Leader })
			if s.Shard == shard && s.Term > term && leader >= 0 {
				term = s.Term
				return nil
			}
		}
		return errors.Join(fmt.Errorf("shard %d elected no leader", shard), err)
	}
	if err := local.Until(ctx, findLeader); err != nil {
		return err
	}
	victim, began := c.Servers[leader], time.Now()
	victim.Kill()
	c.Servers = slices.Delete(c.Servers, leader, leader+1)
	say(fmt.Sprintf("killed %s (pid %d), the leader of shard %d in term %d", victim.Name, victim.PID(), shard, term))
	if err := local.Until(ctx, findLeader); err != nil {
		return err
	}
	say(fmt.Sprintf("%s was elected leader in term %d, seen after %s", c.Servers[leader].Name, term, time.Since(began).Round(time.Millisecond)))
	return nil
}

func demo(ctx context.Context, c *local.Cluster, store *kvclient.Client) error {
	say("== write 120 keys")
	for i := range 120 {
		if _, err := store.Put(ctx, fmt.Sprint("cats/", i), []byte(`{"lives":9}`), 0); err != nil {
			return err
		}
	}
	if err := sayShards(store.Status(ctx)); err != nil {
		return err
	}
	say("== add a shard")
	if err := sayShards(store.Grow(ctx, 4)); err != nil {
		return err
	}
	say("== watch a key expire")
	if err := cmp.Or(watchExpiry(ctx, store), c.Settle(ctx)); err != nil {
		return err
	}
	say("== lose a leader")
	return replicationTest(ctx, c, store)
}

func watchExpiry(ctx context.Context, store *kvclient.Client) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	expired := false
	err := store.Watch(ctx, "mice/", func() {
		if _, err := store.Put(ctx, "mice/1", []byte(`"squeak"`), 300*time.Millisecond); err != nil {
			stop(err)
		}
	}, func(e api.Event) {
		sayEvent(e)
		if expired = e.Type == "expire"; expired {
			stop(nil)
		}
	})
	if expired {
		return nil
	}
	return cmp.Or(context.Cause(ctx), err)
}
