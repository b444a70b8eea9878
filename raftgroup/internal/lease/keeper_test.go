package lease

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

const tick = 100 * time.Millisecond

// host owns one lease and leads its group, so keep-alives stay on the node. The test acknowledges them.
type host struct {
	api.Network
	api.Directory
	keeper   *Keeper
	lease    *Lease
	status   HolderStatus
	received []*grouppb.KeepAlive

	oldLeader bool
}

func (*host) Now() time.Time                 { return time.Now() }
func (*host) Flush()                         {}
func (*host) Holders(id.Structure) []id.Node { return nil }
func (h *host) Status() HolderStatus         { return h.status }
func (*host) Wake()                          {}

func (h *host) KeepAlive(_ id.Node, _ id.Group, m *grouppb.KeepAlive) {
	h.received = append(h.received, m)
}

func runHost(t *testing.T, ttl time.Duration, test func(*testing.T, *host)) {
	synctest.Test(t, func(t *testing.T) {
		h := &host{status: HolderStatus{Leader: id.Node{1}, Term: 1, Running: true}}
		env := hostenv.New(hostenv.Config{Node: h.status.Leader, Network: h, Directory: h, Clock: h})
		defer env.Wait()
		defer env.Stop()
		h.keeper, h.lease = NewKeeper(env, h), New(env, h, id.Group{Structure: id.Structure{1}}, 1, ttl, time.Now())
		h.keeper.Keep(h.lease)
		test(t, h)
	})
}

func (h *host) tick() {
	time.Sleep(tick)
	h.keeper.Tick()
}

// serve acknowledges keep-alives for a while, and calls step before each tick.
func (h *host) serve(d time.Duration, leaderApplied uint64, step func()) {
	for range d / tick {
		step()
		h.tick()
		for _, m := range h.received {
			m.Applied, m.CanPause = leaderApplied, !h.oldLeader
			h.keeper.Acknowledge(id.Node{1}, m)
		}
		h.received = nil
	}
}

func TestLeaseCountsFromTheSend(t *testing.T) {
	runHost(t, ttl, func(t *testing.T, h *host) {
		h.tick()
		sent, first := time.Now(), h.received[0]
		for range 50 {
			h.tick()
		}
		h.keeper.Acknowledge(id.Node{1}, first)
		h.tick()
		<-h.lease.Done()
		if took := time.Since(sent); took != holderTerm(ttl) || !errors.Is(h.lease.Err(), api.ErrSessionEnded) {
			t.Errorf("ended %s after the send, with %v", took, h.lease.Err())
		}
	})
}

func TestNewTermGetsAKeepAliveAtOnce(t *testing.T) {
	runHost(t, time.Hour, func(t *testing.T, h *host) {
		h.serve(time.Second, 0, func() {})
		h.status.Term++
		h.tick()
		if h.tick(); len(h.received) != 1 {
			t.Errorf("%d keep-alives", len(h.received))
		}
	})
}

func TestOnlyAHolderThatCanActRenews(t *testing.T) {
	for name, c := range map[string]struct {
		leaderApplied uint64
		step          func(*HolderStatus)
		renews        bool
	}{
		"idle":                  {0, func(*HolderStatus) {}, true},
		"lagging":               {1000, func(s *HolderStatus) { s.Committed += 2; s.Applied++ }, true},
		"stopped replica":       {0, func(s *HolderStatus) { s.Running = false }, false},
		"stuck state machine":   {0, func(s *HolderStatus) { s.Committed = 1 }, false},
		"replica gets no entry": {1, func(*HolderStatus) {}, false},
	} {
		t.Run(name, func(t *testing.T) {
			runHost(t, ttl, func(t *testing.T, h *host) {
				h.serve(ttl+2*time.Second, c.leaderApplied, func() { c.step(&h.status) })
				if err := h.lease.Err(); (err == nil) != c.renews {
					t.Errorf("the lease's error is %v", err)
				}
			})
		})
	}
}

func TestPausedLeaseResumesOnlyWithALaterKeepAlive(t *testing.T) {
	runHost(t, ttl, func(t *testing.T, h *host) {
		h.status.Unused = true
		h.serve(pauseAfter+time.Second, 0, func() {})
		for range 2 * ttl / tick {
			h.tick()
		}
		if len(h.received) > 0 || h.lease.Err() != nil {
			t.Fatalf("%d keep-alives, error %v", len(h.received), h.lease.Err())
		}
		h.status.Term++
		h.lease.LeaderChanged()
		h.tick()
		settled := h.lease.Use()
		if len(h.received) != 2 || h.received[0].PauseIn != h.status.Term || h.received[1].PauseIn != 0 || settled == nil {
			t.Fatalf("sent %v", h.received)
		}
		h.keeper.Acknowledge(id.Node{1}, h.received[0])
		h.tick()
		if h.lease.Use() == nil {
			t.Fatal("the acknowledgement of the pause has confirmed the lease")
		}
		h.keeper.Acknowledge(id.Node{1}, h.received[1])
		<-settled
		<-h.lease.Done()
		if took := time.Since(h.keeper.epoch) - time.Duration(h.received[1].Sent); took != holderTerm(ttl) {
			t.Errorf("ended %s after the send", took)
		}
	})
}

func TestLeaseRunsOnWhileInUseOrUnderAnOldLeader(t *testing.T) {
	for _, old := range []bool{false, true} {
		runHost(t, ttl, func(t *testing.T, h *host) {
			h.status.Unused, h.oldLeader = old, old
			if h.serve(2*ttl, 0, func() {}); h.lease.Use() != nil || h.lease.Err() != nil {
				t.Errorf("old leader %t: paused, or ended with %v", old, h.lease.Err())
			}
		})
	}
}
