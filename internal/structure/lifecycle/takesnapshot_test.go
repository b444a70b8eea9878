package lifecycle

import (
	"errors"
	"slices"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/fault"
)

// ErrReplicaAway promises that the other replicas have the snapshot, so it must not hide a shard that has none.
func TestShardWithoutASnapshotDecidesTheError(t *testing.T) {
	result := func(structure byte, commits uint64, err error) groupSnapshot {
		return groupSnapshot{id.Group{Structure: id.Structure{structure}}, commits, err}
	}
	goals, err := summarize([]groupSnapshot{
		result(1, 5, fault.ErrReplicaAway), result(2, 0, nil), result(3, 7, errors.Join(fault.ErrNoSnapshot, fault.ErrNoSubscriber)),
	})
	if !errors.Is(err, fault.ErrNoSnapshot) || errors.Is(err, fault.ErrReplicaAway) {
		t.Errorf("the error is %v", err)
	}
	want := []nodestatus.SnapshotGoal{{Structure: id.Structure{1}, Commits: 5}, {Structure: id.Structure{3}, Commits: 7, Unopened: true}}
	if !slices.Equal(goals, want) {
		t.Errorf("the goals are %+v, want %+v", goals, want)
	}
}
