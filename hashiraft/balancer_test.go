package hashiraft_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/hashiraft"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

const balancerHost, firstBalancerPort = "198.51.100.1", 7000

// balance forwards a port of the balancer to a node. stop closes that port and its connections.
func (s *servers) balance(node int) (stop func()) {
	host := s.Net.Host(balancerHost)
	ctx, stop := context.WithCancel(s.ctx)
	l := modelrig.Must(host.Listen(fmt.Sprint(":", firstBalancerPort+node)))(s.t)
	context.AfterFunc(ctx, func() { _ = l.Close() })
	backend := net.JoinHostPort(virtual.Host(node), strconv.Itoa(s.Config(node).CopyCatPort))
	forward := func(front net.Conn) {
		ctx, end := context.WithCancel(ctx)
		defer end()
		context.AfterFunc(ctx, func() { _ = front.Close() })
		back, err := host.Dial(ctx, backend)
		if err != nil {
			return
		}
		context.AfterFunc(ctx, func() { _ = back.Close() })
		go func() { _, _ = io.Copy(front, back); end() }() // any error ends the connection
		_, _ = io.Copy(back, front)
	}
	go func() {
		for front, err := l.Accept(); err == nil; front, err = l.Accept() {
			go forward(front)
		}
	}()
	return stop
}

// fencedLedger fails the test if a command, whose key begins with its leader's term, is applied in another term.
type fencedLedger struct {
	*ledger
	t *testing.T
}

func (l fencedLedger) Apply(log *raft.Log) any {
	if !strings.HasPrefix(string(log.Data), fmt.Sprint(log.Term, "/")) {
		l.t.Errorf("command %s is applied in term %d", log.Data, log.Term)
	}
	return l.ledger.Apply(log)
}

// keepLeading campaigns and writes until ctx ends. It passes each command's key and error to done.
func keepLeading(ctx context.Context, g *hashiraft.Group, done func(key string, err error)) {
	for l, err := g.Lead(ctx); err == nil; l, err = g.Lead(ctx) {
		var commands sync.WaitGroup
		for i := 0; l.Context().Err() == nil && virtual.Sleep(ctx, 50*time.Millisecond); i++ {
			key := fmt.Sprint(l.Term(), "/", i)
			commands.Go(func() { done(key, l.Apply([]byte(key+"=x"), time.Minute).Error()) })
		}
		commands.Wait()
	}
}

// A balancer that is down refuses connections, as a dead process does. But the leader behind it runs, and goes on proposing.
func TestLeaderBehindABalancerThatRestarts(t *testing.T) {
	long.Only(t)
	for name, affects := range map[string]func(node, leader int) bool{
		"the leader's": func(node, leader int) bool { return node == leader },
		"the others'":  func(node, leader int) bool { return node != leader },
		"all":          func(int, int) bool { return true },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			virtual.RunEmpty(t, func(t *testing.T, c *virtual.Cluster) {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
				defer cancel()
				(&servers{Cluster: c, t: t, ctx: ctx}).restartBalancers(affects)
			})
		})
	}
}

func (s *servers) restartBalancers(affects func(node, leader int) bool) {
	var stops [3]func()
	for node := range stops {
		s.Add(func(_ int, cfg *copycat.Config) {
			cfg.DataCenter, cfg.SinglePort = "a", true
			cfg.Hostname, cfg.BindAddress, cfg.AdvertiseCopyCatPort = balancerHost, virtual.Host(node), firstBalancerPort+node
		})
		s.Net.SetLatency(balancerHost, virtual.Host(node), time.Millisecond)
		stops[node] = s.balance(node)
		modelrig.Is(s.t, s.Start(node), nil)
	}
	modelrig.Is(s.t, virtual.AwaitPeers(s.ctx, s.Node(0), len(stops)), nil)

	var mu sync.Mutex
	outcomes := make(map[string]error)
	var programs sync.WaitGroup
	writing, stopWriting := context.WithCancel(s.ctx)
	defer programs.Wait()
	defer stopWriting()
	for node := range stops {
		fsm := fencedLedger{newLedger(), s.t}
		g := modelrig.Must(hashiraft.Open(s.ctx, s.Node(node), jobs, fsm, asCandidate(node)))(s.t)
		s.groups, s.fsms = append(s.groups, g), append(s.fsms, fsm.ledger)
		programs.Go(func() {
			keepLeading(writing, g, func(key string, err error) {
				mu.Lock()
				defer mu.Unlock()
				outcomes[key] = err
			})
		})
	}
	for _, outage := range []time.Duration{20 * time.Millisecond, time.Second, 40 * time.Second} {
		time.Sleep(5 * time.Second)
		leader := s.awaitLeader()
		for node, stop := range stops {
			if affects(node, leader) {
				stop()
			}
		}
		time.Sleep(outage)
		for node := range stops {
			if affects(node, leader) {
				stops[node] = s.balance(node)
			}
		}
		s.awaitLeader()
	}
	stopWriting()
	programs.Wait()

	if !slices.Contains(slices.Collect(maps.Values(outcomes)), raft.ErrLeadershipLost) {
		s.t.Error("no term has ended with a command in flight")
	}
	for node, g := range s.groups {
		modelrig.Is(s.t, g.Barrier(time.Minute).Error(), nil)
		applied := s.fsms[node].values()
		for key, err := range outcomes {
			isLost, isUnexpected := err == nil && applied[key] == "", errors.Is(err, raft.ErrNotLeader) && applied[key] != ""
			if isLost || isUnexpected || len(applied[key]) > 1 {
				s.t.Errorf("command %s has returned %v, and node %d has applied it %d times", key, err, node, len(applied[key]))
			}
		}
	}
}

// awaitLeader returns the node whose leader can commit.
func (s *servers) awaitLeader() int {
	s.t.Helper()
	for began := time.Now(); time.Since(began) < 30*time.Second; time.Sleep(10 * time.Millisecond) {
		for node, g := range s.groups {
			if l := g.Leader(); l != nil && l.Apply(fmt.Append(nil, l.Term(), "/probe=x"), time.Second).Error() == nil {
				return node
			}
		}
	}
	s.t.Fatal("no leader commits within 30 s")
	return 0
}
