package replica

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
)

// A build below feature level 4 drops the list of data centers from a genesis, and stops at a change that names it.

var sceneList = []string{"c", "a"}

// listScene has three voters. Node 3 advertises lastLevel, which is unknown if it is zero.
type listScene struct {
	*scene
	lastLevel grouplog.Level
}

func newListScene(t *testing.T, lastLevel grouplog.Level, genesisList []string) *listScene {
	t.Helper()
	s := &listScene{lastLevel: lastLevel}
	s.scene = newEmptyScene(t, layout{sites: "abc", tune: func(c *hostenv.Config) {
		c.FeatureLevel = func(node id.Node) (uint32, bool) {
			if nodeNumber(node) == 3 {
				return uint32(s.lastLevel), s.lastLevel != 0
			}
			return uint32(grouplog.Level4), true
		}
	}})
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
	s.pass(2 * upgradeCheck)
	for _, n := range s.nodes {
		if st := s.status(n.n); st.FeatureLevel != uint32(level) || !slices.Equal(st.Options.VoterDataCenters, list) {
			s.t.Fatalf("node %d has level %d and the list %q, want %d and %q", n.n, st.FeatureLevel, st.Options.VoterDataCenters, level, list)
		}
	}
}

// alterList sets the list together with another option, and returns the nodes that prevent it.
func (s *listScene) alterList(list []string, snapshotEntries uint64) (oldNodes []string) {
	s.t.Helper()
	change := api.OptionsChange{
		Options: api.Options{VoterDataCenters: list, SnapshotEntries: snapshotEntries},
		Fields:  []api.Option{api.OptionVoterDataCenters, api.OptionSnapshotEntries},
	}
	s.await(time.Second, "an answer", func() bool {
		return *s.call(1, func(ctx context.Context) error {
			answer, err := Ask(ctx, s.replica(1), Alter{change})
			if response, ok := answer.(*grouppb.AlterResponse); ok {
				oldNodes = response.GetBlockers().GetOldNodes()
			}
			if err != nil && !errors.Is(err, api.ErrBusy) {
				s.t.Error(err)
			}
			return err
		})
	})
	return oldNodes
}

func TestSessionsWaitForTheRaiseOfAGenesisList(t *testing.T) {
	t.Parallel()
	s := newListScene(t, 0, sceneList)
	if s.expectAll(grouplog.LevelBase, sceneList); s.session(1) != 0 {
		t.Error("a session has opened while the raise was pending")
	}
	s.lastLevel = grouplog.Level4
	if s.expectAll(grouplog.Level4, sceneList); s.session(1) == 0 {
		t.Error("no session has opened after the raise")
	}
}

func TestOlderMemberDelaysOnlyTheRaiseOfAGenesisList(t *testing.T) {
	t.Parallel()
	s := newListScene(t, grouplog.Level3, sceneList)
	s.write(1, "first")
	s.expect(1, "first")
	s.expectAll(grouplog.LevelBase, sceneList)
	s.lastLevel = grouplog.Level4
	s.expectAll(grouplog.Level4, sceneList)
}

// Node 3 has stored the genesis with an older build. Its raise comes first, because the others take it for old.
func TestLeaderRefusesARaiseThatLacksItsList(t *testing.T) {
	t.Parallel()
	s := newListScene(t, grouplog.Level3, sceneList)
	raiseOn := func(n int) {
		for range 3 { // the leader drops a raise until it has checked its clock
			s.must(s.inStep(s.node(n), func(g *Replica) {
				s.must(g.proposeRecord(grouplog.KindFeatureLevel, g.state.Raise(grouplog.Level4, hostenv.NodesOf(g.state.Members)...)))
			}))
			s.pass(time.Second)
		}
	}
	s.must(s.inStep(s.node(3), func(g *Replica) { g.state.Options.VoterDataCenters = nil }))
	if raiseOn(3); s.status(1).FeatureLevel != 0 {
		t.Fatalf("the raise has passed, and has left the list %q", s.status(1).Options.VoterDataCenters)
	}
	raiseOn(2)
	s.expectAll(grouplog.Level4, sceneList)
}

func TestOnlySettingAListRaisesTheLevel(t *testing.T) {
	t.Parallel()
	s := newListScene(t, grouplog.Level3, nil)
	expectEntries := func(want uint64) {
		t.Helper()
		if got := s.status(3).Options.SnapshotEntries; got != want {
			t.Errorf("the other option is %d, want %d", got, want)
		}
	}
	if old := s.alterList(nil, 100); old != nil {
		t.Errorf("nodes %v prevent clearing a list that is not set", old)
	}
	if old := s.alterList(sceneList, 200); !slices.Equal(old, []string{s.node(3).id.String()}) {
		t.Errorf("nodes %v prevent the list, want node 3", old)
	}
	s.expectAll(grouplog.LevelBase, nil)
	expectEntries(100)

	s.lastLevel = grouplog.Level4
	s.alterList(nil, 300)
	s.expectAll(grouplog.LevelBase, nil)
	s.alterList(sceneList, 400)
	s.expectAll(grouplog.Level4, sceneList)
	s.alterList(nil, 500)
	s.expectAll(grouplog.Level4, nil)
	expectEntries(500)
}

// A new leader is in this position with the entries of its predecessor.
func TestClearingDoesNotMissAListThatIsNotAppliedYet(t *testing.T) {
	t.Parallel()
	s := newListScene(t, grouplog.Level4, sceneList)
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
