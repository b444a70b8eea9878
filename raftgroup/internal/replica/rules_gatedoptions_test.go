package replica

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

var sceneList = []string{"c", "a"}

// listScene has three voters. The roster knows only an old level of node 2, and none of node 3.
type listScene struct{ *scene }

func newListScene(t *testing.T, genesisList []string) *listScene {
	t.Helper()
	s := &listScene{newEmptyScene(t, layout{sites: "abc", tune: func(c *hostenv.Config) {
		c.FeatureLevel = func(node id.Node) (uint32, bool) { return uint32(grouplog.LevelExtended), nodeNumber(node) != 3 }
	}})}
	s.must(s.found(api.Genesis{
		Group: id.Group{Structure: id.Structure{7}}, Token: api.Token{1},
		Members: map[id.Replica]id.Node{1: s.node(1).id, 2: s.node(2).id, 3: s.node(3).id},
		Options: api.Options{Voters: 3, VoterDataCenters: genesisList},
	}))
	s.subscribe(1)
	s.pass(2 * time.Second)
	return s
}

func (s *listScene) expectAll(level grouplog.Level, list []string) {
	s.t.Helper()
	s.pass(2 * time.Second)
	for _, n := range s.nodes {
		if st := s.status(n.n); st.FeatureLevel != uint32(level) || !slices.Equal(st.Options.VoterDataCenters, list) {
			s.t.Fatalf("node %d has level %d and the list %q, want %d and %q", n.n, st.FeatureLevel, st.Options.VoterDataCenters, level, list)
		}
	}
}

// alterList sets the list together with another option.
func (s *listScene) alterList(list []string, snapshotEntries uint64) {
	s.t.Helper()
	change := api.OptionsChange{
		Options: api.Options{VoterDataCenters: list, SnapshotEntries: snapshotEntries},
		Fields:  []api.Option{api.OptionVoterDataCenters, api.OptionSnapshotEntries},
	}
	s.await(time.Second, "an answer", func() bool {
		return *s.call(1, func(ctx context.Context) error {
			_, err := Ask(ctx, s.replica(1), Alter{change})
			if err != nil && !errors.Is(err, api.ErrBusy) {
				s.t.Error(err)
			}
			return err
		})
	})
}

func TestGenesisListRaisesTheLevelWithoutASurvey(t *testing.T) {
	t.Parallel()
	s := newListScene(t, sceneList)
	if s.expectAll(grouplog.Level4, sceneList); s.session(1) == 0 {
		t.Error("no session has opened after the raise")
	}
}

// Node 3 has stored the genesis with an older build, and so without the list.
func TestLeaderRefusesARaiseThatLacksItsList(t *testing.T) {
	t.Parallel()
	s := newListScene(t, nil)
	s.must(s.inStep(s.node(1), func(g *Replica) {
		raise := func() []byte {
			return grouplog.EncodeRecord(grouplog.KindFeatureLevel, g.state.Raise(grouplog.Level4, hostenv.NodesOf(g.state.Members)...))
		}
		without := raise()
		g.state.Options.VoterDataCenters = sceneList
		if g.leader.mayRaise(g, without) || !g.leader.mayRaise(g, raise()) {
			t.Error("the leader must admit only the raise that has the list")
		}
	}))
	s.expectAll(grouplog.Level4, sceneList)
}

func TestOnlySettingAListRaisesTheLevel(t *testing.T) {
	t.Parallel()
	s := newListScene(t, nil)
	expectEntries := func(want uint64) {
		t.Helper()
		if got := s.status(3).Options.SnapshotEntries; got != want {
			t.Errorf("the other option is %d, want %d", got, want)
		}
	}
	s.alterList(nil, 100)
	s.expectAll(grouplog.LevelBase, nil)
	expectEntries(100)

	s.alterList(sceneList, 400)
	s.expectAll(grouplog.Level4, sceneList)
	s.alterList(nil, 500)
	s.expectAll(grouplog.Level4, nil)
	expectEntries(500)
}

// A new leader is in this position with the entries of its predecessor.
func TestClearingDoesNotMissAListThatIsNotAppliedYet(t *testing.T) {
	t.Parallel()
	s := newListScene(t, sceneList)
	s.alterList(nil, 100)
	answers := map[int]error{}
	s.holdOnly(link{from: 1, to: 2}, link{from: 1, to: 3})
	for i, list := range [][]string{sceneList, nil} {
		change := api.OptionsChange{Options: api.Options{VoterDataCenters: list}, Fields: []api.Option{api.OptionVoterDataCenters}}
		s.call(1, func(ctx context.Context) error {
			_, err := Ask(ctx, s.replica(1), Alter{change})
			answers[i] = err
			return err
		})
	}
	s.holdOnly()
	s.await(time.Second, "both answers", func() bool { return len(answers) == 2 })
	if answers[0] != nil || !errors.Is(answers[1], api.ErrBusy) {
		t.Errorf("setting the list gives %v and clearing it %v, want nil and ErrBusy", answers[0], answers[1])
	}
	s.alterList(nil, 100)
	s.expectAll(grouplog.Level4, nil)
}
