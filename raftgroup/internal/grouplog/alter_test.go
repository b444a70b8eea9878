package grouplog

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func changeRecord(t testing.TB, c api.OptionsChange) []byte {
	t.Helper()
	return record(t, KindOptions, c.Encode([16]byte{7}))
}

// Two changes of different options do not undo each other, and one that makes
// no sense changes nothing on any replica.
func TestOptionsChange(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	apply := func(c api.OptionsChange) Outcome { t.Helper(); return mustApply(t, s, log.add(changeRecord(t, c))) }
	want := s.Options
	if o := apply(api.OptionsChange{Options: Options{Voters: 5}, Fields: []api.Option{api.OptionVoters}}); !o.OK || o.Nonce != [16]byte{7} {
		t.Fatalf("voters: %+v", o)
	}
	want.Voters = 5
	pinned := api.OptionsChange{Options: Options{PinnedDataCenters: []string{"a", "b"}, PreferredDataCenter: "b"}, Fields: []api.Option{api.OptionPinnedDataCenters, api.OptionPreferredDataCenter}}
	if o := apply(pinned); !o.OK {
		t.Fatalf("pinned: %+v", o)
	}
	want.PinnedDataCenters, want.PreferredDataCenter = []string{"a", "b"}, "b"
	if o := apply(api.OptionsChange{Options: Options{PreferredDataCenter: "elsewhere"}, Fields: []api.Option{api.OptionPreferredDataCenter}}); o.OK {
		t.Fatal("a leader in a data center where no replica may be")
	}
	if !reflect.DeepEqual(s.Options, want) {
		t.Fatalf("options %+v, want %+v", s.Options, want)
	}
	back, err := DecodeState(s.Group, []byte(encoded(t, s)))
	if err != nil || !reflect.DeepEqual(back.Options, want) {
		t.Fatalf("after a snapshot: %+v, %v", back.Options, err)
	}
	// Back to no pinning.
	if o := apply(api.OptionsChange{Fields: []api.Option{api.OptionPinnedDataCenters, api.OptionLearnersPerDataCenter}, Options: Options{LearnersPerDataCenter: 2}}); !o.OK || s.Options.PinnedDataCenters != nil || s.Options.LearnersPerDataCenter != 2 {
		t.Fatalf("%+v, options %+v", o, s.Options)
	}
	mustApply(t, s, log.add(record(t, KindDeleted, &grouppb.Deleted{})))
	if o := apply(api.OptionsChange{Options: Options{Voters: 3}, Fields: []api.Option{api.OptionVoters}}); o.OK {
		t.Fatal("options of what was deleted")
	}
}

// An option of a newer version stops this one, rather than deciding otherwise.
func TestOptionsChangeOfANewerVersion(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	data := changeRecord(t, api.OptionsChange{Fields: []api.Option{lastOption + 1}})
	if _, err := s.Apply(log.add(data)); !errors.Is(err, ErrNewerFormat) {
		t.Fatalf("%v, want ErrNewerFormat", err)
	}
}

func TestOptionsCheck(t *testing.T) {
	t.Parallel()
	for _, o := range []Options{
		{}, {Voters: 1}, {Voters: 9, DataCenters: 9}, {PinnedDataCenters: []string{"a"}, DataCenters: 1},
		{PinnedDataCenters: []string{"a", "b"}, PreferredDataCenter: "b", LearnersPerDataCenter: 16},
	} {
		if err := o.Check(); err != nil {
			t.Errorf("%+v: %v", o, err)
		}
	}
	for _, o := range []Options{
		{Voters: 2}, {Voters: 11}, {DataCenters: 4}, {LearnersPerDataCenter: 17}, {PinnedDataCenters: []string{"a", "a"}},
		{PinnedDataCenters: []string{""}}, {PinnedDataCenters: []string{strings.Repeat("x", 65)}},
		{PinnedDataCenters: []string{"a"}, DataCenters: 2}, {PinnedDataCenters: []string{"a"}, PreferredDataCenter: "b"},
		{PreferredDataCenter: strings.Repeat("x", 65)}, {PinnedDataCenters: strings.Split(strings.Repeat("x ", 33), " ")},
	} {
		if err := o.Check(); !errors.Is(err, api.ErrInvalidOptions) {
			t.Errorf("%+v: %v", o, err)
		}
	}
}
