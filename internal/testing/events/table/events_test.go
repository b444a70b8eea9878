//go:build system

package table

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
)

type event struct {
	name string
	// stage fills the map, begins the measurement, and makes the event happen.
	stage func(*scene)
	// extra is at most one machine beyond the layout's, which is down and empty.
	extra           []machine
	replaceAfter    time.Duration
	noPreferredSite bool
	roundTrips      roundTrips // zero: usualTrips
	clusters        []string   // LAYOUT/STATE of each row
}

// To keep the table cheap, an event runs in all layouts only with the state that matters most to it.
var (
	movesData  = []string{"1-1-1/small", "1-1-1/large", "2-2-1/large", "pods/large"}
	movesLead  = []string{"1-1-1/small", "1-1-1/large", "2-2-1/small", "pods/small"}
	fiveVoters = []string{"2-2-1/small"}
	// Without a second node in site a, two stops would end the quorum.
	withNeighbor = []string{"2-2-1/small", "2-2-1/large", "pods/small"}
)

var events = []event{
	{name: "pod-starts", stage: podStarts, clusters: movesData, extra: []machine{{"c", true}}},
	{name: "producer-leaves", stage: producerLeaves, clusters: movesData, extra: []machine{{site: "a"}}},
	{name: "producer-destroyed", stage: machineDestroyed("a"), clusters: movesData, replaceAfter: 10 * time.Second},
	{name: "follower-destroyed", stage: machineDestroyed("c"), clusters: movesData, replaceAfter: 10 * time.Second},
	{name: "site-returns", stage: siteReturns, clusters: movesData},
	{name: "backup-elsewhere", stage: backupElsewhere, clusters: movesData},
	{name: "site-flaps", stage: siteFlaps, clusters: movesLead, noPreferredSite: true},
	{name: "preferred-flaps", stage: siteFlaps, clusters: []string{"1-1-1/small"}},
	{name: "leader-stops", stage: leaderStops, clusters: movesLead},
	{name: "two-stop-0ms", stage: twoStop(0), clusters: fiveVoters},
	{name: "two-stop-30ms", stage: twoStop(30 * time.Millisecond), clusters: fiveVoters},
	{name: "two-stop-60ms", stage: twoStop(60 * time.Millisecond), clusters: withNeighbor},
	{name: "two-stop-90ms", stage: twoStop(90 * time.Millisecond), clusters: fiveVoters},
	{name: "two-stop-140ms", stage: twoStop(140 * time.Millisecond), clusters: fiveVoters},
	{name: "two-stop-200ms", stage: twoStop(200 * time.Millisecond), clusters: fiveVoters},
	{name: "stop-beside-dead", stage: stopBesideDead, clusters: withNeighbor},
	{name: "link-cut", stage: linkCut, clusters: movesLead},
	{name: "far-poller", stage: farPoller, clusters: []string{"1-1-1/small"}, noPreferredSite: true, roundTrips: roundTrips{ab: 200, ac: 200, bc: 10}},
	{name: "far-writer", stage: farWriter, clusters: []string{"1-1-1/small"}, noPreferredSite: true, roundTrips: roundTrips{ab: 200, ac: 10, bc: 200}},
	{name: "callers-elsewhere", stage: callersElsewhere, clusters: fiveVoters, noPreferredSite: true, roundTrips: roundTrips{ab: 100, ac: 100, bc: 100}},
}

// podStarts starts a pod in site c, beside a voter that has every change.
func podStarts(s *scene) {
	s.fill()
	s.begin()
	s.catchUp(s.spare(), s.spare())
}

// lastVoterIn returns the voter that runs a site's program, or else the one beside the program's pod.
func (s *scene) lastVoterIn(site string) int {
	return slices.Max(slices.DeleteFunc(s.nodesIn(site), func(node int) bool { return s.machines[node].pod }))
}

func (s *scene) awaitVote(node int) {
	s.await("the new machine's vote", func() bool {
		status := s.status(node)
		votes := status.Role == "follower" || status.Role == "leader"
		return votes && !status.Joint
	})
}

// producerLeaves replaces a machine in site a as planned: the new node starts, and then the old one leaves.
func producerLeaves(s *scene) {
	s.fill()
	s.begin()
	s.catchUp(s.spare(), s.spare())
	s.check(s.Node(s.lastVoterIn("a")).Leave(s.deadline()))
	s.awaitVote(s.spare())
}

// machineDestroyed replaces a voter's machine with an empty one, after any election has ended.
func machineDestroyed(site string) func(*scene) {
	return func(s *scene) {
		s.writeInterval = sparseWrites
		s.fill()
		s.begin()
		node := s.lastVoterIn(site)
		s.Wipe(node)
		time.Sleep(5 * time.Second)
		s.catchUp(node, node)
		s.awaitVote(node)
	}
}

// siteReturns starts site c, which has missed all writes.
func siteReturns(s *scene) {
	for _, node := range s.nodesIn("c") {
		s.Stop(node)
	}
	s.fill()
	s.begin()
	s.catchUp(s.programIn("c"), s.nodesIn("c")...)
}

// siteFlaps cuts off site a again and again. All sites write, so site a is the best place for the leader.
func siteFlaps(s *scene) {
	const outages, down, up = 5, 5 * time.Second, 25 * time.Second
	s.writeInterval = sparseWrites
	s.fill()
	stopA, stopC := s.keepWriting(s.programIn("a")), s.keepWriting(s.programIn("c"))
	s.begin()
	for range outages {
		s.cutSites("a", "b", "c")
		time.Sleep(down)
		s.Heal()
		s.catchUp(s.programIn("a"))
		time.Sleep(up)
	}
	stopA()
	stopC()
}

// backupElsewhere takes a backup on the voter in site c.
func backupElsewhere(s *scene) {
	s.fill()
	s.begin()
	var file bytes.Buffer
	_, err := copycat.Backup(s.deadline(), s.Node(s.lastVoterIn("c")), &file, copycat.BackupOptions{})
	s.check(err)
	s.cost.BackupBytes = file.Len()
}

// leaderStops shuts the leader down, and starts it again.
func leaderStops(s *scene) {
	s.fill()
	s.begin()
	leader := s.homeNodes()[0]
	s.Stop(leader)
	time.Sleep(aftermath)
	s.catchUp(leader, leader)
}

// twoStop shuts the leader down, and its neighbor a moment later.
func twoStop(gap time.Duration) func(*scene) {
	return func(s *scene) {
		s.fill()
		s.begin()
		var stops sync.WaitGroup
		for _, node := range s.homeNodes() {
			stops.Go(func() { s.Stop(node) })
			time.Sleep(gap)
		}
		stops.Wait()
	}
}

// stopBesideDead shuts the leader down before a timeout has told it that its neighbor has lost power.
func stopBesideDead(s *scene) {
	s.fill()
	s.begin()
	nodes := s.homeNodes()
	s.Crash(nodes[1])
	time.Sleep(100 * time.Millisecond)
	s.Stop(nodes[0])
}

// linkCut cuts the link between the leader's site and the writer's. Both still reach site c.
func linkCut(s *scene) {
	s.fill()
	s.begin()
	s.cutSites("a", "b")
	s.catchUp(s.programIn("b"))
	time.Sleep(10 * time.Second)
	s.Heal()
}

// farPoller reads in site a, which leads and is far from both others. The reads take as long wherever the leader is,
// and the rare writes in site b are twenty times faster with the leader there.
func farPoller(s *scene) { s.settleLeader(4*time.Second, "a") }

// farWriter reads in sites a and c, which are close. Site b is far from both, and its writes take as long wherever the
// leader is.
func farWriter(s *scene) { s.settleLeader(2*time.Second, "a", "c") }

// callersElsewhere reads and writes only in site b. With five voters, a read takes one round trip in the leader's site
// and two elsewhere.
func callersElsewhere(s *scene) { s.settleLeader(time.Second, "b") }

// settleLeader reads in some sites beside the writer, until the leader has had time to move. SettledRead is that of the
// slowest of these sites.
func (s *scene) settleLeader(writeInterval time.Duration, readers ...string) {
	s.writeInterval = writeInterval
	s.fill()
	s.begin()
	var stops []func() []time.Duration
	for _, site := range readers {
		stops = append(stops, s.keepReading(s.programIn(site)))
	}
	time.Sleep(time.Minute + 20*writeInterval)
	for _, stop := range stops {
		s.cost.SettledRead = max(s.cost.SettledRead, recentMedian(stop()))
	}
}
