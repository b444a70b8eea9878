package hosttest_test

import (
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/rig"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// manyGroups is three nodes of one data center. The first leads every group, and the last subscribes to each.
type manyGroups struct {
	*rig.Cluster
	journals []*journal
	messages *census
}

// newManyGroups returns once every group has committed a write. tune may be nil.
func newManyGroups(t *testing.T, groups int, tune func(*raftgroup.Config)) *manyGroups {
	m := &manyGroups{Cluster: rig.New(t, 3, 21), messages: &census{}}
	m.messages.take()
	for _, n := range m.Nodes {
		n.DataCenter = "a"
	}
	m.Tune = func(cfg *raftgroup.Config) {
		cfg.Logger = slog.New(slog.DiscardHandler)
		cfg.Network = countedNet{cfg.Network, m.messages}
		cfg.BalanceAfter = time.Hour
		if tune != nil {
			tune(cfg)
		}
	}
	m.Net.KeepOrder()
	m.Net.SetLatency(time.Millisecond)
	for i := range groups {
		m.Born(rig.Structure(uint64(i+1)), 3, api.Options{})
	}
	m.subscribeAll(groups)
	m.writeAll(time.Minute)
	return m
}

func (m *manyGroups) subscribeAll(groups int) {
	m.journals = nil
	for i := range groups {
		j := newJournal(m.T)
		j.stops = true
		j.subscribe(m.Nodes[2], api.SubscriptionConfig{Structure: rig.Structure(uint64(i + 1))})
		m.journals = append(m.journals, j)
	}
}

// writeAll writes to every group at once, and returns how long the last commit took.
func (m *manyGroups) writeAll(limit time.Duration) time.Duration {
	m.T.Helper()
	began := time.Now()
	line := began.String()
	for _, j := range m.journals {
		j.sub.Propose() <- []byte(line)
	}
	waiting := slices.Clone(m.journals)
	m.Wait(limit, "a commit in every group", func() bool {
		waiting = slices.DeleteFunc(waiting, func(j *journal) bool { return slices.Contains(j.all(), line) })
		return len(waiting) == 0
	})
	return time.Since(began)
}

// silence cuts a node off without breaking a connection or telling gossip.
func (m *manyGroups) silence(n *rig.Node) {
	for _, other := range but(m.Cluster, n) {
		m.Net.Cut(n.ID, other.ID)
		m.Net.Cut(other.ID, n.ID)
	}
}

// wantFailover silences the leaders' node, and checks how soon every group commits again.
func (m *manyGroups) wantFailover() {
	m.T.Helper()
	m.silence(m.Nodes[0])
	took := m.writeAll(time.Minute)
	m.T.Logf("%d groups failed over in %v", len(m.journals), took)
	if limit := 1500 * time.Millisecond; took > limit {
		m.T.Errorf("the failover took %v, want at most %v", took, limit)
	}
}

// Followers of a leader that sends few heartbeats notice its silent machine within one election timeout.
func TestSilentMachineWithSlowHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManyGroups(t, 10, longestPause)
		time.Sleep(15 * time.Second) // longer than one request to monitor a node lasts
		m.wantFailover()
	})
}

func TestSilentMachineWithThousandsOfGroups(t *testing.T) {
	long.Only(t)
	t.Parallel()
	for name, tune := range map[string]func(*raftgroup.Config){"always active": stayActive, "default": nil} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newManyGroups(t, 2000, tune)
				for range 2 {
					time.Sleep(time.Second)
					m.writeAll(time.Second)
				}
				time.Sleep(700 * time.Millisecond)
				m.wantFailover()
			})
		})
	}
}

// A stall that is shorter than an election timeout deposes no leader that sends few heartbeats.
func TestShortStallWithSlowHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newManyGroups(t, 10, longestPause)
		time.Sleep(10 * time.Second)
		term := newestTerm(m.Cluster, m.Nodes...)
		m.silence(m.Nodes[0])
		time.Sleep(800 * time.Millisecond)
		m.Net.Heal()
		time.Sleep(10 * time.Second)
		if now := newestTerm(m.Cluster, m.Nodes...); now != term {
			t.Errorf("term %d is followed by term %d", term, now)
		}
	})
}
