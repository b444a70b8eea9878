package hostenv

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

var follower, leader = id.Node{100}, id.Node{101}

// election is a network with two live nodes, of which one leads from some time on. All others are dead.
type election struct {
	api.Network
	ends   time.Time
	commit time.Duration
}

func (election) Now() time.Time { return time.Now() }

func (e election) Call(ctx context.Context, to id.Node, _ uint16, _ []byte) ([]byte, error) {
	var answer grouppb.Answer
	switch {
	case to != follower && to != leader:
		<-ctx.Done()
		return nil, ctx.Err()
	case time.Now().Before(e.ends):
		answer = wire.AnswerFor(&wire.NotLeader{})
	case to == follower:
		answer = wire.AnswerFor(&wire.NotLeader{Leader: leader})
	default:
		time.Sleep(e.commit)
	}
	return grouplog.Marshal(&answer), nil
}

func TestDeadNodesDelayNoQuestionToTheLeader(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		nodes                   []id.Node
		election, commit, limit time.Duration
		err                     error
	}{
		"dead ones first":    {nodes: []id.Node{{1}, {2}, {3}, follower}, limit: 500 * time.Millisecond},
		"during an election": {nodes: []id.Node{follower, leader, {1}, {2}}, election: 1200 * time.Millisecond, limit: 1500 * time.Millisecond},
		"slow leader":        {nodes: []id.Node{leader, follower, {1}}, commit: 3 * time.Second, limit: 3 * time.Second},
		"no leader":          {nodes: []id.Node{follower, {1}, {2}, {3}}, election: time.Hour, limit: 5500 * time.Millisecond, err: api.ErrNotLeader},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			network := election{ends: began.Add(c.election), commit: c.commit}
			e := New(Config{Network: network, Clock: network})
			defer e.Wait()
			defer e.Stop()
			got, err := e.AskAround(t.Context(), c.nodes, id.Node{}, wire.MethodJoin, &grouppb.JoinRequest{}, &grouppb.JoinResponse{})
			if took := time.Since(began); !errors.Is(err, c.err) || err == nil && got != leader || took > c.limit {
				t.Errorf("%s: node %s after %v: %v", name, got, took, err)
			}
		})
	}
}

// lateGossip knows only a dead holder at first.
type lateGossip struct {
	api.Directory
	arrives time.Time
}

func (lateGossip) Nodes() []api.Node { return nil }

func (g lateGossip) Holders(id.Structure) []id.Node {
	if time.Now().Before(g.arrives) {
		return []id.Node{{1}}
	}
	return []id.Node{{1}, follower}
}

func TestHolderIsAskedAsSoonAsGossipNamesIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		e := New(Config{Network: election{}, Clock: election{}, Directory: lateGossip{arrives: began.Add(700 * time.Millisecond)}})
		defer e.Wait()
		defer e.Stop()
		var got id.Node
		err := e.AskLeader(id.Structure{1}, &got, wire.MethodJoin, &grouppb.JoinRequest{}, &grouppb.JoinResponse{})
		if took := time.Since(began); err != nil || got != leader || took > time.Second {
			t.Errorf("node %s after %v: %v", got, took, err)
		}
	})
}

// fleet has one voting node, and three NonVoting ones.
type fleet struct{ api.Directory }

func (fleet) Nodes() []api.Node {
	return []api.Node{{ID: id.Node{1}, NonVoting: true}, {ID: id.Node{2}, NonVoting: true}, {ID: id.Node{3}, NonVoting: true}, {ID: leader}}
}

func TestPodAsksOnlyOneOtherPodForTheLeader(t *testing.T) {
	t.Parallel()
	holders, members := []id.Node{{2}, {3}}, []id.Node{{3}, leader}
	for self, want := range map[id.Node][]id.Node{{1}: {follower, {2}, leader}, leader: {follower, {2}, {3}, {3}, leader}} {
		e := New(Config{Node: self, Clock: election{}, Directory: fleet{}})
		if got := e.possibleLeaders(follower, holders, members); !slices.Equal(got, want) {
			t.Errorf("node %s asks %v, want %v", self, got, want)
		}
		e.Stop()
	}
}
