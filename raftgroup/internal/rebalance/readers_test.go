package rebalance

import (
	"log/slog"
	"testing"
	"time"

	"go.etcd.io/raft/v3/tracker"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// atlas probes nodes in the sites that its letters name. Site f is 200 ms from all others, which are near apart.
type atlas struct {
	idleNode
	centers map[id.Node]string
	near    time.Duration
}

func (a atlas) RoundTrip(from id.Node, dataCenter string) (time.Duration, bool) {
	if a.centers[from] == "f" || dataCenter == "f" {
		return 200 * time.Millisecond, true
	}
	return a.near, true
}

// calls says how many calls each replica's node makes between two looks.
type calls map[id.Replica]int

// chosenSite returns the site to which replica 1 transfers the leadership, or its own.
func chosenSite(sites string, near time.Duration, writes, reads calls, changes ...func(*View)) string {
	members, centers := make(map[id.Replica]id.Node), make(map[id.Node]string)
	v := View{Now: fixture.T0, Self: 1, Log: slog.New(slog.DiscardHandler), Centers: centers, Probes: atlas{centers: centers, near: near}}
	for i, site := range sites {
		r, node := id.Replica(i+1), fixture.NodeN(i+1)
		members[r], centers[node] = node, string(site)
		v.Nodes = append(v.Nodes, api.Node{ID: node, DataCenter: string(site), Capacity: 1})
		v.Progress = append(v.Progress, Progress{Replica: r, State: tracker.StateReplicate, Active: true, HasLog: true, Current: true})
	}
	v.Config = new(hostenv.WithDefaults(hostenv.Config{Directory: fixture.Alone{}, Node: members[1], Distant: func(id.Node) bool { return true }}))
	v.State = grouplog.NewState(id.Group{}, members, grouplog.Options{}.WithDefaults())
	for _, change := range changes {
		change(&v)
	}
	b := new(Rebalancer)
	for range 2 * originLooks {
		v.Now = v.Now.Add(time.Second)
		for r, node := range members {
			if writes[r] > 0 {
				b.origins.count(node, uint64(writes[r]))
			}
			for range reads[r] {
				b.OnRead(v.State, node)
			}
		}
		g := pass{View: v}
		b.origins.tick(&g, b)
		for _, action := range g.actions {
			if transfer, is := action.(TransferLeadership); is {
				return centers[members[transfer.To]]
			}
		}
	}
	return sites[:1]
}

func TestWritersChooseTheLeaderAndReadersVeto(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		sites         string
		near          time.Duration
		writes, reads calls
		want          string
	}{
		"a far reader does not keep it":                 {"fab", 10 * ms, calls{2: 1}, calls{1: 30}, "a"},
		"a far reader does not attract it":              {"abf", 10 * ms, calls{1: 1}, calls{3: 30}, "a"},
		"a far writer attracts it without readers":      {"abf", 10 * ms, calls{3: 1}, nil, "f"},
		"readers veto a move that gains no time":        {"abf", 10 * ms, calls{3: 30}, calls{1: 1}, "a"},
		"readers cause a move that costs nobody":        {"fab", 10 * ms, calls{1: 1}, calls{2: 30}, "a"},
		"reads beside five voters take two round trips": {"aabbc", 100 * ms, calls{1: 1}, calls{3: 30}, "b"},
		"reads beside three voters take one":            {"abc", 100 * ms, calls{1: 1}, calls{2: 30}, "a"},
		"a few readers do not veto a larger gain":       {"aabbb", 100 * ms, calls{3: 30}, calls{1: 1}, "b"},
	} {
		if got := chosenSite(c.sites, c.near, c.writes, c.reads); got != c.want {
			t.Errorf("%s: the leader is in %s, want %s", name, got, c.want)
		}
	}
}
