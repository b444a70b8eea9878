package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// TestSubscriberAnswersCommands compares the traffic of each command with and without a subscriber. Node 1
// has no replica, and the program's types are not the command's.
func TestSubscriberAnswersCommands(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	keyring := filepath.Join(t.TempDir(), "keyring")
	text := "1 " + strings.Repeat("11", 32)
	noError(t, os.WriteFile(keyring, []byte(text), 0o600))
	for _, flags := range [][]string{nil, {"-keyring-file", keyring}} {
		simulate(t, "a a-", func(c console) {
			cc, ctx := c.Node(0), c.Context()
			if flags != nil {
				cc = result(copycat.Encrypted(cc, result(copycat.ParseKeyring(text))(c)))(c)
			}
			m := result(kv.Open[[]string](ctx, cc, "map"))(c)
			s := result(sharded.Open[[]string](ctx, cc, "store", sharded.WithShards(1)))(c)
			q := result(queue.Open[[]string](ctx, cc, "queue"))(c)
			log := result(eventlog.Open[[]string](ctx, cc, "log"))(c)
			set := result(lock.OpenSet(ctx, cc, "locks", lock.WithLabel(strings.Repeat("l", lock.MaxLabelBytes))))(c)
			ballast := []string{strings.Repeat("x", 512<<10)}
			result(m.Put(ctx, "large", ballast))(c)
			result(s.Put(ctx, "large", ballast))(c)
			result(q.Put(ctx, ballast))(c)
			result(log.Append(ctx, ballast, []string{"last"}))(c)
			for i := range 100 {
				result(set.Lock(ctx, fmt.Sprint(i, strings.Repeat("k", 4000))))(c)
			}
			result(set.Lock(ctx, "short"))(c)

			commands := [][]string{
				{"ready      1", "queue", "queue"}, {"", "queue", "queue", "-dead"}, {`["last"]`, "tail", "log", "-n", "1"},
			}
			for _, name := range []string{"map", "store"} {
				commands = append(commands, [][]string{
					{"put k", "put", name, "k", "\xff"}, {`"\xff"`, "get", name, "k"}, {"k\nlarge\n", "keys", name}, {"deleted k", "del", name, "k", "-yes"},
				}...)
			}
			traffic := func(command []string) int64 {
				before := c.Net.Sent()
				c.on(1).expect(0, command[0], append(command[1:], flags...)...)
				return c.Net.Sent() - before
			}
			const few = 128 << 10
			for _, command := range append(commands, []string{c.nodeID(0), "holders", "locks", "-key", "short"}, []string{"broken", "break", "locks", "-key", "short", "-yes"}) {
				if sent := traffic(command); sent > few {
					c.Errorf("%q moves %d bytes beside a subscriber", command[1:], sent)
				}
			}
			noError(c, m.Close(ctx), s.Close(ctx), q.Close(ctx), log.Close(ctx), set.Close(ctx))
			for _, command := range append(commands, []string{"free", "holders", "locks"}) {
				if sent := traffic(command); sent < 2*few {
					c.Errorf("%q moves %d bytes without a subscriber, so the comparison shows nothing", command[1:], sent)
				}
			}
		})
	}
}

func TestLargeAnswers(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a", func(c console) {
		ctx, value := c.Context(), strings.Repeat("x", 1<<20)
		m := openMap(c, c.Node(0), "map")
		s := result(sharded.Open[string](ctx, c.Node(0), "store", sharded.WithShards(2)))(c)
		log := result(eventlog.Open[string](ctx, c.Node(0), "log"))(c)
		for _, key := range strings.Fields("a b c d e") {
			result(m.Put(ctx, key, value))(c)
			result(s.Put(ctx, key, value))(c)
			result(log.Append(ctx, value))(c)
		}
		for _, command := range []string{"keys map -values", "keys store -values", "tail log"} {
			if out := c.expect(0, "", strings.Fields(command)...); strings.Count(out, "\n") != 5 || strings.Count(out, "x") != 5*len(value) {
				c.Errorf("%s prints %d lines and %d bytes", command, strings.Count(out, "\n"), len(out))
			}
		}
	})
}

// TestStreamsOutliveTheirSubscriber has a second subscriber continue each stream, and then a copy.
func TestStreamsOutliveTheirSubscriber(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	simulate(t, "a a a a-", func(c console) {
		ctx := c.Context()
		open := func(node int) (*kv.Map[string], *sharded.Store[string], *eventlog.Log[string]) {
			return openMap(c, c.Node(node), "map"), result(sharded.Open[string](ctx, c.Node(node), "store", sharded.WithShards(1)))(c), result(eventlog.Open[string](ctx, c.Node(node), "log"))(c)
		}
		m, s, log := open(1)
		c.healthy()
		result(log.Append(ctx, "watching"))(c)
		var streams []func(string)
		for _, command := range []string{"watch map", "watch store", "tail log -f"} {
			next, stop := c.on(3).follow(strings.Fields(command)...)
			defer stop()
			next("watching")
			streams = append(streams, next)
		}
		write := func(text string) {
			result(m.Put(ctx, "k", text))(c)
			result(s.Put(ctx, "k", text))(c)
			result(log.Append(ctx, text))(c)
		}
		expect := func(text string) {
			for _, next := range streams {
				next(text)
			}
		}
		write("first")
		expect("first")
		time.Sleep(12 * time.Second) // some polls end without news
		m, s, log = open(2)
		c.Crash(1)
		time.Sleep(15 * time.Second)
		write("second")
		expect("second")
		write("third")
		noError(c, m.Close(ctx), s.Close(ctx), log.Close(ctx))
		expect("third")
		c.expect(0, "", "put", "map", "k", "fourth")
		streams[0]("fourth")
	})
}

func TestCommandsWaitOutTheReadDelay(t *testing.T) {
	long.Medium(t)
	t.Parallel()
	const delay = 10 * time.Second
	simulate(t, "a a-", func(c console) {
		ctx, cancel := context.WithCancel(c.Context())
		var writers sync.WaitGroup
		defer writers.Wait()
		defer cancel()
		busy := func(write func()) {
			writers.Go(func() {
				for virtual.Sleep(ctx, 500*time.Millisecond) {
					writers.Go(write)
				}
			})
		}
		s := result(sharded.Open[string](ctx, c.Node(0), "store", sharded.WithShards(2)))(c)
		busy(func() { _, _ = s.Put(ctx, "heartbeat", "") }) // it fails when the test ends
		maps := map[string]*kv.Map[string]{}
		for _, name := range strings.Fields("map m2 m3 m4") {
			m := openMap(c, c.Node(0), name)
			c.expect(0, "altered", "alter", name, "-read-delay", delay.String())
			busy(func() { _, _ = m.Put(ctx, "heartbeat", "") })
			maps[name] = m
		}
		c.expect(0, "altered", "alter", "store", "-read-delay", delay.String())
		time.Sleep(time.Second)
		takes := func(least, most time.Duration, part string, args ...string) {
			c.Helper()
			began := time.Now()
			c.on(1).expect(0, part, args...)
			if took := time.Since(began); took < least || took > most {
				c.Errorf("%q takes %v, want %v to %v", args, took, least, most)
			}
		}
		takes(delay, delay+time.Second, "put k", "put", "map", "k", "v", "-timeout", "2s")
		takes(delay, delay+time.Second, "put k", "put", "store", "k", "v", "-timeout", "2s")
		takes(0, delay+time.Second, "v\n", "get", "map", "k", "-timeout", "2s")
		takes(0, 2*delay, "backed up 4 structures", "backup", "-", "-exclude", copycat.NamedID("store").String())
		noError(c, maps["map"].Close(ctx), s.Close(ctx))
		takes(delay, 4*delay, "put k", "put", "map", "k", "copied", "-timeout", "2s")
		takes(0, 3*delay, "copied\n", "get", "map", "k", "-timeout", "2s")
		takes(0, 5*delay, "deleted", "drop", "store", "-yes", "-timeout", "5s")
	})
}

func TestCreateWithoutAProgram(t *testing.T) {
	t.Parallel()
	simulate(t, "a a a", func(c console) {
		c.expect(2, "map or queue", "create", "tree", "orders")
		c.expect(0, "created orders", "create", "map", "orders")
		c.on(1).expect(1, "exists", "create", "queue", "orders")
		c.on(1).expect(0, "put", "put", "orders", "k", "v")
		c.on(2).expect(0, "put", "put", "orders", "brief", "v", "-ttl", "1s")
		time.Sleep(2 * time.Second)
		c.on(2).expect(0, `"kind": "kv"`, "ls", "-json")
		if keys := c.expect(0, "", "keys", "orders"); keys != "k\n" {
			c.Errorf("the keys are %q", keys)
		}
		c.expect(0, "created", "create", "queue", "jobs")
		c.expect(0, "enqueued item", "enqueue", "jobs", "job")
		c.healthy()
		d := result(result(queue.Open[string](c.Context(), c.Node(1), "jobs"))(c).Take(c.Context()))(c)
		if e := result(openMap(c, c.Node(1), "orders").Get(c.Context(), "k"))(c); e.Value != "v" || d.Value != "job" || len(c.status(1, "orders").Voters) != 3 {
			c.Errorf("a program reads %q and %q, with the voters %v", e.Value, d.Value, c.status(1, "orders").Voters)
		}
	})
}

func TestPrefixQueueAndElectionCommands(t *testing.T) {
	t.Parallel()
	for _, subscribed := range []bool{true, false} {
		simulate(t, "a", func(c console) {
			ctx, cc := c.Context(), c.Node(0)
			m, s := openMap(c, cc, "map"), result(sharded.Open[string](ctx, cc, "store", sharded.WithShards(2)))(c)
			q := result(queue.Open[string](ctx, cc, "jobs", queue.WithRetry(queue.Retry{MaxAttempts: 1})))(c)
			var dead []string
			for _, key := range strings.Fields("a/1 a/2 b") {
				result(m.Put(ctx, key, ""))(c)
				result(s.Put(ctx, key, ""))(c)
				dead = append(dead, fmt.Sprint(result(q.Put(ctx, key))(c)))
				noError(c, result(q.Take(ctx))(c).Nack(ctx))
			}
			e := result(election.Open[[]string](ctx, cc, "boss"))(c)
			term := result(e.Campaign(ctx, []string{"me"}))(c).Term()
			c.expect(0, fmt.Sprintf("%d\t[\"me\"]\n", term), "leader", "boss")
			if !subscribed {
				noError(c, m.Close(ctx), s.Close(ctx), q.Close(ctx), e.Close(ctx))
				c.expect(0, "no leader", "leader", "boss")
			}
			for _, name := range []string{"map", "store"} {
				c.expect(2, "-prefix", "del", name, "-prefix", "", "-yes")
				c.expect(1, "not confirmed", "del", name, "-prefix", "a/")
				c.expect(0, "deleted 2 keys", "del", name, "-prefix", "a/", "-yes")
				if keys := c.expect(0, "", "keys", name); keys != "b\n" {
					c.Errorf("%s has the keys %q", name, keys)
				}
			}
			c.expect(1, "not a dead letter", "requeue", "jobs", dead[0]+",99999")
			c.expect(2, "IDS must be", "requeue", "jobs", "first")
			c.expect(0, "requeued item "+dead[0], "requeue", "jobs", dead[0])
			c.expect(1, "not confirmed", "discard", "jobs", "all")
			c.expect(0, "discarded item "+dead[2], "discard", "jobs", "all", "-yes")
			c.expect(0, "enqueued", "enqueue", "jobs", "new")
			c.expect(0, `{"ready":2,"delayed":0,"in_flight":0,"dead":0,`, "queue", "jobs", "-json")
		})
	}
}
