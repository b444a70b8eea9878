package hosttest_test

import (
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// podGroup is a group with three voters, and a subscriber on each of some further nodes.
type podGroup struct {
	*rig.Cluster
	structure id.Structure
	leader    *rig.Node
	pods      []*rig.Node
	journals  []*journal

	mu   sync.Mutex
	sent map[hostMessage]int
}

type hostMessage struct {
	from, to id.Node
	kind     byte
}

type fleetLayout struct {
	pods               int
	nonVoting, distant bool
}

// withFleet runs a test once the group has been quiesced for so long that no node monitors the leader.
func withFleet(t *testing.T, layout fleetLayout, test func(*podGroup)) {
	cryptotest.SetGlobalRandom(t, 1) // raft's election jitter
	synctest.Test(t, func(t *testing.T) {
		f := &podGroup{Cluster: rig.New(t, 3, 5), sent: make(map[hostMessage]int)}
		f.Tune = func(cfg *raftgroup.Config) {
			cfg.Logger = slog.New(slog.DiscardHandler)
			cfg.RTT = func(id.Node) (time.Duration, bool) { return 20 * time.Millisecond, true }
			cfg.Distant = func(id.Node) bool { return layout.distant }
			cfg.Network = interceptedNet{cfg.Network, f.counter(cfg.Node)}
		}
		f.Net.KeepOrder()
		f.Net.SetLatency(5 * time.Millisecond)
		f.structure = f.Born(rig.Structure(1), 3, api.Options{})
		f.leader, _ = awaitLeader(f.Cluster, f.structure)
		for i := range layout.pods {
			pod := f.Add(fmt.Sprint("dc", i%3+1))
			pod.NonVoting = layout.nonVoting
			pod.Start()
			f.pods = append(f.pods, pod)
			f.journals = append(f.journals, subscribe(t, pod, api.SubscriptionConfig{Structure: f.structure}))
		}
		f.write(time.Minute)
		awaitQuiet(f.Cluster)
		time.Sleep(11 * time.Second)
		test(f)
	})
}

func (f *podGroup) counter(from id.Node) func(api.Network, id.Node, api.Message) bool {
	return func(_ api.Network, to id.Node, m api.Message) bool {
		if m.Group == (id.Group{}) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.sent[hostMessage{from, to, m.Bytes()[0]}]++
		}
		return false
	}
}

// sentDuring counts the messages between hosts.
func (f *podGroup) sentDuring(run func()) map[hostMessage]int {
	take := func() map[hostMessage]int {
		f.mu.Lock()
		defer f.mu.Unlock()
		sent := f.sent
		f.sent = make(map[hostMessage]int)
		return sent
	}
	take()
	run()
	return take()
}

// write proposes on the first pod, and waits until the change is applied there.
func (f *podGroup) write(limit time.Duration) {
	f.T.Helper()
	j := f.journals[0]
	before := j.count()
	j.sub.Propose() <- []byte("change")
	f.Wait(limit, "a commit", func() bool { return j.count() > before })
}

func TestOnlyAFleetOfClientsQuiescesEarly(t *testing.T) {
	long.Medium(t)
	for layout, early := range map[fleetLayout]bool{
		{pods: 7, nonVoting: true}: true,
		{pods: 6, nonVoting: true}: false,
		{pods: 7}:                  false,
	} {
		withFleet(t, layout, func(f *podGroup) {
			f.write(time.Second)
			time.Sleep(500 * time.Millisecond)
			if all, q := quiet(f.Cluster); (q == all) != early {
				f.T.Errorf("%+v: %d of %d replicas are quiesced half a second after a write", layout, q, all)
			}
		})
	}
}

// Neither a near leader nor another pod's write makes a client ping with every tick.
func TestClientsPingSparsely(t *testing.T) {
	for _, distant := range []bool{false, true} {
		withFleet(t, fleetLayout{pods: 7, nonVoting: true, distant: distant}, func(f *podGroup) {
			sent := f.sentDuring(func() {
				f.write(time.Second)
				time.Sleep(10 * time.Second)
			})
			for _, pod := range f.pods[1:] {
				up, down := sent[hostMessage{pod.ID, f.leader.ID, wire.KindPing}], sent[hostMessage{f.leader.ID, pod.ID, wire.KindPing}]
				if min(up, down) < 15 || max(up, down) > 25 {
					f.T.Errorf("distant %v: %d pings to the leader and %d from it, in 10 s", distant, up, down)
				}
			}
		})
	}
}

// The voters have quiesced early, and still replace a silent leader before an election timeout has passed.
func TestFleetFailsOverSoonAfterAWrite(t *testing.T) {
	withFleet(t, fleetLayout{pods: 7, nonVoting: true, distant: true}, func(f *podGroup) {
		f.write(time.Second)
		time.Sleep(time.Second)
		f.isolateLeader()
		f.write(800 * time.Millisecond)
	})
}

// A client whose proposal waits does monitor the leader, and alerts the voters.
func TestClientWithAProposalMonitorsTheLeader(t *testing.T) {
	withFleet(t, fleetLayout{pods: 1, nonVoting: true, distant: true}, func(f *podGroup) {
		f.isolateLeader()
		sent := f.sentDuring(func() {
			f.journals[0].sub.Propose() <- []byte("change")
			time.Sleep(800 * time.Millisecond)
		})
		if pings := sent[hostMessage{f.pods[0].ID, f.leader.ID, wire.KindPing}]; pings < 5 {
			f.T.Errorf("%d pings in 8 ticks", pings)
		}
	})
}

func (f *podGroup) isolateLeader() {
	for _, n := range f.Nodes {
		f.Net.Cut(f.leader.ID, n.ID)
		f.Net.Cut(n.ID, f.leader.ID)
	}
}

func TestClientsAskOnlyVotingNodesForTheTime(t *testing.T) {
	withFleet(t, fleetLayout{pods: 3, nonVoting: true}, func(f *podGroup) {
		sent := f.sentDuring(func() {
			f.leader.Host.LogTime(f.T.Context(), f.structure) // starts the probes
			time.Sleep(5 * time.Second)
		})
		for _, from := range f.Nodes {
			for _, to := range f.Nodes {
				want := from != to && (!from.NonVoting || !to.NonVoting)
				if asked := sent[hostMessage{from.ID, to.ID, wire.KindClockProbe}] > 0; asked != want {
					f.T.Errorf("node %s has asked node %s: %v", from.ID, to.ID, asked)
				}
			}
		}
	})
}

// Each membership change takes a commit, so one for each client would take seconds on these links.
func TestClientsLeaveTogether(t *testing.T) {
	withFleet(t, fleetLayout{pods: 10, nonVoting: true}, func(f *podGroup) {
		g, _ := f.leader.Host.Group(f.structure)
		f.Net.SetLatency(100 * time.Millisecond)
		began := time.Now()
		var leaves sync.WaitGroup
		for _, pod := range f.pods[1:] {
			leaves.Go(func() {
				if err := vacate(t, pod, time.Minute); err != nil {
					f.T.Error(err)
				}
			})
		}
		leaves.Wait()
		if took := time.Since(began); took > 2*time.Second || len(g.Status().Learners) != 1 {
			f.T.Errorf("after %v the learners are %v", took, g.Status().Learners)
		}
		f.write(time.Second)
	})
}
