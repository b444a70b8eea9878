//go:build system

package workloads

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
	"github.com/copycat-replication/copycat/internal/testing/procrig"
)

const (
	// sessionTTL is for workloads that use sessions.
	sessionTTL = 2 * time.Second
	// faultDuration is the least that a fault lasts: enough for sessions to expire.
	faultDuration = 2 * sessionTTL

	clientsPerNode = 2
	pace           = 50 * time.Millisecond
	progressSteps  = 5
)

type fault struct {
	name         string
	inject, heal func(*procrig.Node)
}

var kill = fault{"SIGKILL", (*procrig.Node).Kill, (*procrig.Node).Start}

func faults(r *procrig.Rig) []fault {
	return []fault{
		kill,
		{"SIGSTOP", (*procrig.Node).Stop, (*procrig.Node).Continue},
		{"partition", func(n *procrig.Node) { r.Net.Isolate(netproxy.Node(n.Number)) }, func(*procrig.Node) { r.Net.Heal() }},
	}
}

// run has clients on all nodes repeat step, while one node after another is killed, stopped and
// partitioned. step reports whether it made progress. The majority must make progress during each
// fault, and every node after it. When run returns, all nodes are up and the clients have stopped.
// It returns those whose process is alive.
func (c *cluster[Q, A]) run(step func(*client[Q, A]) bool) (clients []*client[Q, A]) {
	ctx, stop := context.WithCancel(c.t.Context())
	var running sync.WaitGroup
	defer func() {
		stop()
		if c.t.Failed() {
			for _, n := range c.Nodes {
				n.Kill() // ends pending calls
			}
		}
		running.Wait()
	}()
	steps := make([]atomic.Int64, len(c.Nodes)+1)
	load := func(n *procrig.Node) {
		for range clientsPerNode {
			client := c.connect(n)
			clients = append(clients, client)
			running.Go(func() {
				for tick := time.Tick(pace); ctx.Err() == nil && !client.gone; <-tick {
					if step(client) {
						steps[n.Number].Add(1)
					}
				}
			})
		}
	}
	progress := func(nodes []*procrig.Node) {
		for _, n := range nodes {
			want := steps[n.Number].Load() + progressSteps
			c.Wait(operationTimeout, "progress", func() (bool, string) {
				return steps[n.Number].Load() >= want, fmt.Sprintf("node %d is stalled", n.Number)
			})
		}
	}
	faults := faults(c.Rig)

	for _, n := range c.Nodes {
		load(n)
	}
	progress(c.Nodes)
	rounds := 1
	if long.Soak() {
		rounds = 10
	}
	for range rounds {
		for turn, i := range c.Random.Perm(len(faults)) {
			victim, role := c.Leader(c.structure), "leader"
			if turn%2 == 1 {
				victim, role = c.Others(victim)[c.Random.IntN(len(c.Nodes)-1)], "follower"
			}
			healed := c.Fault("%s of %s %d at %s", faults[i].name, role, victim.Number, time.Since(c.began))
			faults[i].inject(victim)
			lasted := time.After(faultDuration)
			progress(c.Others(victim))
			<-lasted
			killed := !victim.Alive()
			faults[i].heal(victim)
			if killed {
				load(victim)
			}
			healed()
			progress(c.Nodes)
		}
	}
	stop()
	running.Wait()
	outcomes := make(map[outcome]int)
	for _, op := range c.history {
		outcomes[op.Outcome]++
	}
	c.t.Logf("%d operations succeeded, %d unknown", outcomes[succeeded], outcomes[unknown])
	return slices.DeleteFunc(clients, func(c *client[Q, A]) bool { return c.gone })
}
