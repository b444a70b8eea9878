package copycat

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/internal/testing/golden"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// TestJointIsShown: what the engine knows of a change of the voters reaches programs and the command.
// Whoever waits for its end before stopping a node would else go on at once.
func TestJointIsShown(t *testing.T) {
	t.Parallel()
	for _, joint := range []bool{false, true} {
		s := structureStatus(engine.GroupStatus{Joint: joint}, nil)
		told := wireStatus(Status{Structures: []StructureStatus{s}}, nil).Structures[0]
		if s.Joint != joint || told.Joint != joint {
			t.Errorf("joint %t: Status says %t, and the command is told %t", joint, s.Joint, told.Joint)
		}
	}
}

// TestStatusGolden pins the way from the engine's status to the public one, and on to the control protocol.
func TestStatusGolden(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		show := func(title string, value any) {
			data, err := json.Marshal(value)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&out, "# %s\n%s\n", title, data)
		}
		conditions := []health.Condition{golden.Filled[health.Condition](), golden.Filled[health.Condition]()}
		conditions[1].Structure, conditions[1].StructureName = ID{}, ""
		s := golden.Filled[Status]()
		s.Conditions = publicConditions(conditions)
		s.Nodes[0].NodeID, s.SetAside = s.Structures[0].Leader, append(s.SetAside, SetAsideStatus{Offset: -1})
		show("public", s)
		show("public conditions", fmt.Sprint(s.Conditions))
		show("wire", wireStatus(s, conditions))
		show("wire, empty", wireStatus(Status{}, nil))

		a, b, c, d := id.Node{1}, id.Node{2}, id.Node{3}, id.Node{4}
		g, now := golden.Filled[engine.GroupStatus](), time.Now()
		g.Voters, g.Learners, g.Outgoing = map[id.Replica]id.Node{3: c, 1: a}, map[id.Replica]id.Node{2: b}, map[id.Replica]id.Node{1: a, 2: b, 4: d}
		g.Leader, g.LeaderNode, g.Commit, g.Applied, g.Match = 1, a, 10, 7, map[id.Replica]uint64{1: 12, 2: 4, 4: 1}
		g.Missing = map[id.Replica]engine.Missing{2: {Since: now.Add(-time.Minute), GiveUp: now.Add(1500 * time.Millisecond)}, 3: {Since: now, Lost: true, Fate: "Fate"}}
		nodes := []NodeStatus{{NodeID: a.String(), NodeName: "a", DataCenter: "oslo", Alive: true}, {NodeID: b.String(), NodeName: "b", DataCenter: "rome"}}
		groups := golden.Flags(g)
		groups["all"], groups["empty"] = g, engine.GroupStatus{}
		for _, name := range slices.Sorted(maps.Keys(groups)) {
			s := Status{Nodes: nodes, Structures: []StructureStatus{structureStatus(groups[name], byNodeID(nodes))}}
			show("public, "+name, s.Structures[0])
			show("wire, "+name, wireStatus(s, nil).Structures[0])
		}
		golden.Compare(t, "status.txt", out.String())
	})
}

// TestEventsAreDroppedAndCounted has nobody read: the newest events stay.
func TestEventsAreDroppedAndCounted(t *testing.T) {
	t.Parallel()
	var b eventBus
	s := b.add(3)
	for i := range 10 {
		b.tell(engine.Event{Kind: EventLeaderChanged, At: time.Unix(int64(i), 0)}, "")
	}
	if s.Dropped() != 7 {
		t.Errorf("%d dropped of 10, with room for 3", s.Dropped())
	}
	var got []int64
	for range 3 {
		got = append(got, (<-s.C).At.Unix())
	}
	if !slices.Equal(got, []int64{7, 8, 9}) {
		t.Errorf("kept %v", got)
	}
	b.close()
	s.Close()
	if _, ok := <-s.C; ok {
		t.Error("something after the end")
	}
	b.tell(engine.Event{}, "")
	if _, ok := <-b.add(1).C; ok {
		t.Error("something from a node that has ended")
	}
}

// TestEventsBuffer asks for buffers that make no sense: they are brought within
// bounds. After Close, what waits can still be received.
func TestEventsBuffer(t *testing.T) {
	t.Parallel()
	var b eventBus
	for _, c := range []struct{ ask, get int }{{-1, 1}, {0, 1}, {7, 7}, {math.MaxInt, maxEvents}} {
		s := b.add(c.ask)
		if cap(s.C) != c.get {
			t.Errorf("%d asked for: %d", c.ask, cap(s.C))
		}
		b.tell(engine.Event{Kind: engine.EventLeaderChanged}, "")
		s.Close()
		s.Close()
		if _, ok := <-s.C; !ok {
			t.Error("what waited is gone")
		}
		if _, ok := <-s.C; ok {
			t.Error("closed, and goes on")
		}
	}
}
