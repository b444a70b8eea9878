package copycat

import (
	"errors"
	"reflect"
	"testing"

	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

func TestOptionsAreCollected(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		opts []AllocationOption
		want engine.Options
	}{
		{nil, engine.Options{}},
		{[]AllocationOption{WithDataCenterReplicas(2)}, engine.Options{Voters: 3, DataCenters: 2}},
		{[]AllocationOption{WithDataCenterReplicas(5)}, engine.Options{Voters: 5, DataCenters: 5}},
		{[]AllocationOption{WithVoters(5), WithDataCenterReplicas(2)}, engine.Options{Voters: 5, DataCenters: 2}},
		{[]AllocationOption{WithPinnedDataCenters("a", "b"), WithPreferredDataCenter("b"), WithLearnersPerDataCenter(1)},
			engine.Options{PinnedDataCenters: []string{"a", "b"}, PreferredDataCenter: "b", LearnersPerDataCenter: 1}},
	} {
		got, err := collect(c.opts)
		if err != nil || !reflect.DeepEqual(got.Options, c.want) {
			t.Errorf("%+v, %v; want %+v", got.Options, err, c.want)
		}
	}
	for i, o := range []AllocationOption{WithVoters(0), WithVoters(2), WithVoters(11), WithDataCenterReplicas(0), WithLearnersPerDataCenter(-1), WithLearnersPerDataCenter(17), nil} {
		if _, err := collect([]AllocationOption{o}); !errors.Is(err, ErrInvalidOptions) {
			t.Errorf("option %d: %v, want ErrInvalidOptions", i, err)
		}
	}
}
