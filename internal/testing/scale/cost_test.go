//go:build system

package scale

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
)

const voters = 3

func simulate(t *testing.T, configure func(int, *copycat.Config), test func(*testing.T, *virtual.Cluster)) {
	virtual.Run(t, virtual.Options{Nodes: voters, Configure: func(i int, cfg *copycat.Config) {
		cfg.Logger = slog.New(slog.DiscardHandler)
		if configure != nil {
			configure(i, cfg)
		}
	}}, test)
}

// addJob adds a machine whose nodes join through the voters, each on other ports.
func addJob(c *virtual.Cluster, dataCenter string, nonVoting bool) int {
	return c.Add(func(_ int, cfg *copycat.Config) {
		cfg.Logger, cfg.NonVoting, cfg.DataCenter = slog.New(slog.DiscardHandler), nonVoting, dataCenter
		cfg.CopyCatPort, cfg.GossipPort, cfg.PeersToContact = 0, 0, nil
		for i := range voters {
			cfg.PeersToContact = append(cfg.PeersToContact, fmt.Sprint(virtual.Host(i), ":", c.Config(i).GossipPort))
		}
	})
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// put opens the map on a node, writes to it, and returns the handle.
func put(t *testing.T, node copycat.CopyCat) *kv.Map[int] {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	m, err := kv.Open[int](ctx, node, "map")
	check(t, err)
	_, err = m.Put(ctx, "key", 1)
	check(t, err)
	return m
}

func createIdle(t *testing.T, c *virtual.Cluster, count int) {
	const atOnce = 20
	for range count / atOnce {
		var creating sync.WaitGroup
		for range atOnce {
			creating.Go(func() {
				if _, err := c.Node(0).AllocateNewDataStructure(); err != nil {
					t.Error(err)
				}
			})
		}
		creating.Wait()
	}
	time.Sleep(70 * time.Second)
}

// sum adds up a metric without labels over the voters.
func sum(t *testing.T, c *virtual.Cluster, metric string) (total float64) {
	for i := range voters {
		var text bytes.Buffer
		check(t, c.Node(i).WriteMetrics(&text))
		_, rest, _ := strings.Cut(text.String(), "\ncopycat_"+metric+" ")
		line, _, _ := strings.Cut(rest, "\n")
		value, err := strconv.ParseFloat(line, 64)
		check(t, err)
		total += value
	}
	return total
}

// cost is in kB: what all nodes allocate, and what the voters send.
type cost struct{ allocated, sent float64 }

func allocated(work func()) float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	return float64(after.TotalAlloc-before.TotalAlloc) / 1e3
}

// measure returns the cost of a period that begins with an event. It includes the cost of idling. The bytes sent are
// the median of three periods. The allocations are their mean, because each node reads all labels in one of the three.
func measure(t *testing.T, c *virtual.Cluster, event func()) cost {
	const period = 10 * time.Second
	var memory float64
	var sent []float64
	for range 3 {
		before, end := sum(t, c, "sent_bytes_total"), time.Now().Add(period)
		memory += allocated(func() { event(); time.Sleep(time.Until(end)) })
		sent = append(sent, (sum(t, c, "sent_bytes_total")-before)/1e3)
	}
	slices.Sort(sent)
	return cost{memory / 3, sent[1]}
}

func TestSmallEventsBesideManyStructures(t *testing.T) {
	long.Only(t)
	// Two data centers and a primary one make the health rules look at each group's placement.
	layout := func(i int, cfg *copycat.Config) { cfg.DataCenter, cfg.DisableBalancing = fmt.Sprint("dc", 1+i/2), true }
	simulate(t, layout, func(t *testing.T, c *virtual.Cluster) {
		ctx, node, id := t.Context(), c.Node(0), copycat.NamedID("map")
		m, client, spare := put(t, node), addJob(c, "dc1", true), addJob(c, "dc1", false)
		job := func(machine int, killed bool) func() {
			return func() {
				check(t, c.Start(machine))
				put(t, c.Node(machine))
				if time.Sleep(2 * time.Second); !killed {
					check(t, c.Node(machine).Leave(ctx))
				}
				c.Wipe(machine)
			}
		}
		created := 0
		events := []struct {
			name string
			run  func()
			// A node that may vote has each leader review its placement, which allocates but sends nothing.
			reviews bool
		}{
			{name: "write", run: func() { _, err := m.Put(ctx, "key", 2); check(t, err) }},
			{name: "open and close", run: func() { check(t, put(t, c.Node(1)).Close(ctx)) }},
			{name: "alter", run: func() {
				check(t, node.AlterDataStructure(ctx, id, copycat.WithLearnersPerDataCenter(1)))
				check(t, node.AlterDataStructure(ctx, id, copycat.WithLearnersPerDataCenter(0)))
			}},
			{name: "create and delete", run: func() {
				created++
				name := fmt.Sprint("scratch", created)
				scratch, err := kv.Open[int](ctx, node, name)
				check(t, err)
				check(t, scratch.Close(ctx))
				time.Sleep(3 * time.Second)
				check(t, node.DeleteDataStructure(ctx, copycat.NamedID(name)))
			}},
			{name: "non-voting job", run: job(client, false)},
			{name: "voting job", run: job(spare, false), reviews: true},
			{name: "killed job", run: job(client, true)},
		}
		beside := func(more int) (costs []cost, scrape float64) {
			createIdle(t, c, more)
			idle := measure(t, c, func() {})
			scrape = allocated(func() { check(t, node.WriteMetrics(io.Discard)) })
			for _, e := range events {
				busy := measure(t, c, e.run)
				costs = append(costs, cost{busy.allocated - idle.allocated, busy.sent - idle.sent})
			}
			return costs, scrape
		}
		few, fewScrape := beside(60)
		many, manyScrape := beside(540)
		t.Logf("scrape: %.0f and %.0f kB allocated", fewScrape, manyScrape)
		if manyScrape > 1.5*fewScrape {
			t.Error("a scrape's allocations follow the idle structures")
		}
		for i, e := range events {
			t.Logf("%s: %.0f and %.0f kB allocated, %.0f and %.0f kB sent", e.name, few[i].allocated, many[i].allocated, few[i].sent, many[i].sent)
			if many[i].sent > 2*few[i].sent+10 || !e.reviews && many[i].allocated > 2*few[i].allocated+500 { // the constants cover the idle cost's noise
				t.Errorf("the cost of %s follows the idle structures", e.name)
			}
		}
	})
}

func TestQuiescedGroupsStillMoveToANewDataCenter(t *testing.T) {
	long.Only(t)
	simulate(t, func(i int, cfg *copycat.Config) { cfg.DataCenter = fmt.Sprint("dc", 1+i/2) }, func(t *testing.T, c *virtual.Cluster) {
		createIdle(t, c, 20)
		if quiet, all := sum(t, c, "replicas_quiet"), sum(t, c, "replicas"); quiet != all {
			t.Fatalf("%v of %v replicas are quiesced", quiet, all)
		}
		third := addJob(c, "dc3", false)
		check(t, c.Start(third))
		time.Sleep(time.Minute)
		if got := len(c.Node(third).Status().Structures); got < 20 {
			t.Errorf("the third data center has %d replicas", got)
		}
	})
}
