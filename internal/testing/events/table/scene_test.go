//go:build system

package table

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/structures/kv"
)

const (
	mapName  = "prices"
	keys     = 20
	patience = 2 * time.Minute // for any one step
)

// roundTrips are those between the sites, in milliseconds.
type roundTrips struct{ ab, ac, bc int }

var usualTrips = roundTrips{ab: 60, ac: 60, bc: 120}

// latency returns the delay between two different sites, each way.
func (r roundTrips) latency(from, to string) time.Duration {
	trips := map[string]int{"ab": r.ab, "ac": r.ac, "bc": r.bc}
	return time.Duration(trips[min(from, to)+max(from, to)]) * time.Millisecond / 2
}

// machine describes a node. A pod is NonVoting.
type machine struct {
	site string
	pod  bool
}

// layout lists the machines, voters first. Each site's program runs on the site's last machine.
type layout struct {
	name     string
	voters   int
	machines []machine
}

var layouts = []layout{
	{"1-1-1", 3, []machine{{site: "a"}, {site: "b"}, {site: "c"}}},
	{"2-2-1", 5, []machine{{site: "a"}, {site: "b"}, {site: "c"}, {site: "a"}, {site: "b"}}},
	{"pods", 3, []machine{{site: "a"}, {site: "b"}, {site: "c"}, {"a", true}, {"b", true}, {"c", true}}},
}

func (l layout) nodesIn(site string) (nodes []int) {
	for node, m := range l.machines {
		if m.site == site {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

func (l layout) programIn(site string) int { return slices.Max(l.nodesIn(site)) }

// spare returns the number of the event's extra machine.
func (l layout) spare() int { return len(l.machines) }

type state struct {
	name      string
	valueSize int
}

// The large state exceeds 1 MiB, from which other sites skip snapshots.
var small, large = state{"small", 100}, state{"large", 64 << 10}

// scene is the cluster of one row.
type scene struct {
	*copycattest.Simulation
	row
	t    *testing.T
	maps map[copycat.CopyCat]*kv.Map[[]byte]
	meter
}

// play runs a row in a new cluster.
func play(t *testing.T, r row) (cost Cost) {
	machines := slices.Concat(r.machines, r.extra)
	configured := 0
	configure := func(c *copycat.Config) {
		m := machines[configured]
		configured++
		c.DataCenter, c.NonVoting, c.Profile, c.ReplaceAfter = m.site, m.pod, copycat.WAN, r.replaceAfter
		if !*showLogs {
			c.Logger = slog.New(slog.DiscardHandler)
		}
	}
	copycattest.Simulate(t, len(machines), func(t *testing.T, c *copycattest.Simulation) {
		s := &scene{Simulation: c, row: r, t: t, maps: make(map[copycat.CopyCat]*kv.Map[[]byte])}
		s.writeInterval = denseWrites
		s.found(machines)
		r.stage(s)
		cost = s.finish()
	}, configure)
	return cost
}

// found moves the sites apart and creates the empty map.
func (s *scene) found(machines []machine) {
	for node, m := range machines {
		s.processes = append(s.processes, process{s.Node(node), m.site})
		for other, o := range machines[:node] {
			if m.site != o.site {
				s.SetLatency(node, other, cmp.Or(s.roundTrips, usualTrips).latency(m.site, o.site))
			}
		}
	}
	if len(s.extra) > 0 { // Simulate starts every machine, but this one must be new when the event starts it
		s.check(s.Node(s.spare()).Leave(s.deadline()))
		s.Wipe(s.spare())
	}
	time.Sleep(10 * time.Second) // the nodes measure their round trips

	s.check(s.open(s.programIn("a")).SetHistory(s.deadline(), 1, 1)) // keeps the state's size constant
	s.await("all voters", func() bool {
		status := s.status(0)
		return len(status.Voters) == s.voters && !status.Joint
	})
}

// open returns a node's handle of the map, which it opens once in each process.
func (s *scene) open(node int) *kv.Map[[]byte] {
	s.t.Helper()
	cc := s.Node(node)
	if s.maps[cc] == nil {
		placement := []copycat.AllocationOption{copycat.WithVoters(s.voters)}
		if !s.noPreferredSite {
			placement = append(placement, copycat.WithPreferredDataCenter("a"))
		}
		m, err := kv.Open[[]byte](s.deadline(), cc, mapName, kv.WithPlacement(placement...))
		s.check(err)
		s.maps[cc] = m
	}
	return s.maps[cc]
}

// fill writes the map from site a, whose program is the only subscriber and so produces the snapshots.
// It writes the large state four times, which leaves the longest log that a site keeps in place of a snapshot.
func (s *scene) fill() {
	m, rounds := s.open(s.programIn("a")), 1
	if s.state == large {
		rounds = 4
	}
	for range rounds {
		for key := range keys {
			value := make([]byte, s.valueSize)
			rand.Read(value)
			_, err := m.Put(s.deadline(), fmt.Sprint(key), value)
			s.check(err)
		}
		time.Sleep(4 * time.Second)
	}
	if s.state == large {
		time.Sleep(15 * time.Second)
		s.await("a snapshot", func() bool { return s.status(0).Snapshot > 0 })
	}
}

// read makes a linearizable read on a node, and checks that its copy is whole.
func (s *scene) read(node int) {
	s.t.Helper()
	view, err := s.open(node).View(s.deadline())
	s.check(err)
	if want := keys + 1; view.Len() != want { // the writers have one key
		s.t.Fatalf("node %d has %d of %d keys", node, view.Len(), want)
	}
}

// start starts nodes, and counts their traffic.
func (s *scene) start(nodes ...int) {
	for _, node := range nodes {
		s.processes = append(s.processes, process{s.Start(node), s.processes[node].site})
	}
}

func (s *scene) status(node int) copycat.StructureStatus {
	status, _ := s.Node(node).DataStructureStatus(copycat.NamedID(mapName))
	return status
}

// homeNodes waits until site a leads, and returns the site's nodes, the leader first.
func (s *scene) homeNodes() []int {
	nodes := s.nodesIn("a")
	leads := func(node int) bool { return s.status(node).Role == "leader" }
	s.await("a leader in site a", func() bool { return slices.ContainsFunc(nodes, leads) })
	if !leads(nodes[0]) {
		slices.Reverse(nodes)
	}
	return nodes
}

func (s *scene) cutSites(from string, to ...string) {
	for _, node := range s.nodesIn(from) {
		for other, m := range s.machines {
			if slices.Contains(to, m.site) {
				s.Cut(node, other)
			}
		}
	}
}

func (s *scene) await(what string, done func() bool) {
	s.t.Helper()
	for began := time.Now(); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > patience {
			s.t.Fatalf("waited %v for %s", patience, what)
		}
	}
}

func (s *scene) deadline() context.Context {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	s.t.Cleanup(cancel)
	return ctx
}

func (s *scene) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
