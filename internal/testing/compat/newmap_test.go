//go:build system

package compat

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

// edit is what a user changes in the program for the upgrade. See changelog/upgrading.md.
type edit string

const (
	noEdit        edit = "no edit"
	tagOmitEmpty  edit = "the tag omitempty"
	omitInInitial edit = "leaving the map out of Initial"
)

// editFor returns the edit that the manual prescribes for the release of a fixture.
func editFor(fixture string) edit {
	switch fixture {
	case "testdata/9f4a5fb1-newmap": // 0.9
		return omitInInitial
	case "testdata/a8eed9d1-newmap": // 0.10
		return tagOmitEmpty
	}
	return noEdit
}

// A release has applied changes to a map that its snapshot lacks. The edit for that release keeps them all, and
// every other choice drops one. The edit does not affect a structure whose snapshot has the map.
func TestReleasedNewMapNeedsItsEdit(t *testing.T) {
	long.Only(t)
	forEachFixture(t, "0.9", "-newmap", func(t *testing.T, fixture string) {
		stored := reported[map[string]specimen.Registry](t, fixture)
		cc := startNode(t, unpack(t, fixture))
		defer cc.Shutdown()
		right := editFor(fixture)

		// The wrong edits come first, to show that a replay alone changes no stored data.
		for _, wrong := range []edit{noEdit, tagOmitEmpty, omitInInitial} {
			if wrong == right {
				continue
			}
			got := wrong.replay(t, cc, specimen.OlderThanMap)
			isDropped := func(r specimen.Request) bool { return !slices.Contains(got.Accepted, r) }
			if !slices.ContainsFunc(stored[specimen.OlderThanMap].Accepted, isDropped) {
				t.Errorf("%s keeps every acknowledged change, although the manual says that it drops some: %+v", wrong, got)
			}
		}
		for _, name := range []string{specimen.OlderThanMap, specimen.CreatedWithMap} {
			if diff := cmp.Diff(stored[name], right.replay(t, cc, name)); diff != "" {
				t.Errorf("%s with %s (-stored +read):\n%s", name, right, diff)
			}
		}
	})
}

// taggedRegistry is specimen.Registry after tagOmitEmpty.
type taggedRegistry struct {
	Users    []string
	Accepted []specimen.Request
	Owners   map[string]string `json:",omitempty"`
}

// replay returns the state that the edited program builds from a structure's snapshot and log.
func (e edit) replay(t *testing.T, cc copycat.CopyCat, name string) specimen.Registry {
	machine := specimen.SecondRegistry
	switch e {
	case tagOmitEmpty:
		return specimen.Registry(stateOf(t, cc, name, copycat.TypedMachine[taggedRegistry, specimen.Request, bool]{
			Initial: func() taggedRegistry { return taggedRegistry(machine.Initial()) },
			Apply: func(r *taggedRegistry, request specimen.Request, _ copycat.Commit) bool {
				return (*specimen.Registry)(r).Apply(request)
			},
		}))
	case omitInInitial:
		machine.Initial = func() specimen.Registry { return specimen.Registry{} }
	}
	return stateOf(t, cc, name, machine)
}

func stateOf[S any](t *testing.T, cc copycat.CopyCat, name string, machine copycat.TypedMachine[S, specimen.Request, bool]) (state S) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	registry := modelrig.Must(machine.Subscribe(ctx, cc, copycat.NamedID(name)))(t)
	must(t, registry.View(ctx, copycat.Linearizable, func(s S) { state = s }))
	must(t, registry.Unsubscribe(ctx))
	return state
}
