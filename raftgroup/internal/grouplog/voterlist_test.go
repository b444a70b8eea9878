package grouplog

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func raiseTo(s *State, level Level) []byte {
	return EncodeRecord(KindFeatureLevel, s.Raise(level, slices.Collect(maps.Values(s.Members))...))
}

func listChange(names ...string) []byte {
	change := api.OptionsChange{Options: Options{VoterDataCenters: names}, Fields: []api.Option{api.OptionVoterDataCenters}}
	return EncodeRecord(KindOptions, change.Encode([16]byte{}))
}

// An older build has dropped the list from one replica's genesis.
func TestRaiseGivesEveryReplicaTheList(t *testing.T) {
	t.Parallel()
	list := []string{"a", "b"}
	whole, stripped, log := newTestState(), newTestState(), newMemLog()
	whole.Options.VoterDataCenters = list
	if whole.NeededLevel() != Level4 || stripped.NeededLevel() != LevelBase {
		t.Fatalf("they need levels %d and %d", whole.NeededLevel(), stripped.NeededLevel())
	}
	if !whole.DropsVoterList(stripped.Raise(Level4)) || whole.DropsVoterList(stripped.Raise(Level3)) || stripped.DropsVoterList(whole.Raise(Level4)) {
		t.Error("a leader must refuse only a raise to level 4 that lacks its list")
	}
	fork := Fork{Original: newTestState(), Node: nodeN(7)}
	restored, err := fork.Base()
	if err != nil {
		t.Fatal(err)
	}
	raise := log.add(raiseTo(whole, Level4))
	rewritten, err := fork.Rewrite(raise)
	if err != nil {
		t.Fatal(err)
	}
	mustApply(t, whole, raise)
	mustApply(t, stripped, raise)
	mustApply(t, restored, rewritten)
	for name, s := range map[string]*State{"whole": whole, "stripped": stripped, "restored": restored} {
		if s, err := s.Clone(); err != nil || s.Level != Level4 || !slices.Equal(s.Options.VoterDataCenters, list) {
			t.Errorf("%s: %+v, %v", name, s, err)
		}
	}
}

func TestListChangesOnlyAtItsLevel(t *testing.T) {
	t.Parallel()
	s, log := newTestState(), newMemLog()
	mustApply(t, s, log.add(raiseTo(s, Level3)))
	if mustApply(t, s, log.add(listChange("a"))).OK {
		t.Error("the list was set at level 3")
	}
	late := raiseTo(s, Level4)
	mustApply(t, s, log.add(late))
	mustApply(t, s, log.add(listChange("b")))
	if mustApply(t, s, log.add(late)); !slices.Equal(s.Options.VoterDataCenters, []string{"b"}) {
		t.Errorf("after a repeated raise the list is %v", s.Options.VoterDataCenters)
	}
	if mustApply(t, s, log.add(listChange())); s.Options.VoterDataCenters != nil {
		t.Errorf("the cleared list is %v", s.Options.VoterDataCenters)
	}
}

func TestInvalidLists(t *testing.T) {
	t.Parallel()
	var many []string
	for i := range 33 {
		many = append(many, fmt.Sprint(i))
	}
	for want, list := range map[string][]string{
		"listed twice": {"ohio", "virginia", " Ohio"}, "1 to 64 bytes": {""}, "xx\" for the voters": {strings.Repeat("x", 65)}, "32 at most": many,
	} {
		if err := NewState(id.Group{}, nil, Options{VoterDataCenters: list}).Options.Check(); !errors.Is(err, api.ErrInvalidOptions) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", list, err, want)
		}
	}
	if err := (Options{VoterDataCenters: many[:32]}).Check(); err != nil {
		t.Error(err)
	}
}
