package copycat

import (
	"testing"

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
