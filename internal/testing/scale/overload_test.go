//go:build system

package scale

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/internal/testing/cpunet"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/structures/kv"
)

// busyFleet is four voting nodes and some pods that hold one map. They all share two cores.
type busyFleet struct {
	*copycattest.Simulation
	t         *testing.T
	network   *cpunet.Network
	processes []*cpunet.Process
	configs   []*copycat.Config
	maps      []*kv.Map[int] // one for each pod
}

const busyVoters = 4

func simulateBusyFleet(t *testing.T, pods int, test func(*busyFleet)) {
	f := &busyFleet{network: cpunet.New(2)}
	address := func(node int) string { return fmt.Sprintf("n%d.fleet.test:11983", node) }
	copycattest.Simulate(t, busyVoters+pods, func(t *testing.T, c *copycattest.Simulation) {
		f.Simulation, f.t = c, t
		for pod := range pods {
			m, err := kv.Open[int](t.Context(), c.Node(busyVoters+pod), "settings")
			check(t, err)
			f.maps = append(f.maps, m)
		}
		time.Sleep(10 * time.Second)
		test(f)
	}, func(c *copycat.Config) {
		node := len(f.processes)
		process := f.network.NewProcess(address(node))
		f.processes, f.configs = append(f.processes, process), append(f.configs, c)
		c.Hostname, c.DataCenter, c.Profile = fmt.Sprintf("n%d.fleet.test", node), fmt.Sprint("site", node%3), copycat.WAN
		c.NonVoting, c.Logger = node >= busyVoters, slog.New(slog.DiscardHandler)
		c.Listener, c.Dial = process.Listen(), process.Dial
		for peer := range min(node, 3) {
			c.PeersToContact = append(c.PeersToContact, address(peer))
		}
	})
}

// replaceVoter has a voting node leave, and a new one join. The fleet is still spreading that news afterwards.
func (f *busyFleet) replaceVoter() {
	const last = busyVoters - 1
	check(f.t, f.Node(last).Leave(f.t.Context()))
	f.Wipe(last)
	f.configs[last].Listener = f.processes[last].Listen()
	f.Start(last)
	time.Sleep(10 * time.Second)
}

// overload leaves the fleet a twentieth of its CPU time for five seconds.
func (f *busyFleet) overload() {
	f.network.SetSlowdown(20)
	time.Sleep(5 * time.Second)
	f.network.SetSlowdown(1)
}

// write has the first pods put a key within limit.
func (f *busyFleet) write(pods int, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(f.t.Context(), limit)
	defer cancel()
	var puts errgroup.Group
	for pod, m := range f.maps[:pods] {
		puts.Go(func() error {
			_, err := m.Put(ctx, "key", pod)
			return err
		})
	}
	return puts.Wait()
}

// bypass cuts the first pod off from all voting nodes, and returns how long its next write takes.
func (f *busyFleet) bypass() time.Duration {
	for _, voter := range f.processes[:busyVoters] {
		f.network.Cut(voter, f.processes[busyVoters])
	}
	began := time.Now()
	check(f.t, f.write(1, time.Minute))
	return time.Since(began)
}

func TestFleetOf48RecoversFromAnOverload(t *testing.T) { testRecovery(t, 48) }

func TestFleetOf96RecoversFromAnOverload(t *testing.T) { testRecovery(t, 96) }

// The overload deposes the leaders and lengthens the election timeouts. The limit for writes allows for a split vote.
func testRecovery(t *testing.T, pods int) {
	long.Only(t)
	simulateBusyFleet(t, pods, func(f *busyFleet) {
		f.replaceVoter()
		f.overload()
		written := make(chan error)
		go func() { written <- f.write(6, 15*time.Second) }()
		time.Sleep(10 * time.Second)
		before := f.network.Handshakes()
		time.Sleep(20 * time.Second)
		if begun := f.network.Handshakes() - before; begun > 5*pods {
			f.t.Errorf("10 to 30 s after the overload, the nodes begin %d handshakes", begun)
		}
		check(f.t, <-written)
	})
}

// A ping is due within a second, and overdue after half of one. A search that still paused would add seconds.
func TestCutIsBypassedAfterAnOverload(t *testing.T) {
	long.Only(t)
	simulateBusyFleet(t, 24, func(f *busyFleet) {
		f.overload()
		time.Sleep(10 * time.Second)
		check(f.t, f.write(1, 5*time.Second))
		if took := f.bypass(); took > 3*time.Second {
			f.t.Errorf("a write across a cut takes %v", took)
		}
	})
}
