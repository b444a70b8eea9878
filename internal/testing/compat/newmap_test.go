//go:build system

package compat

import (
	"context"
	"errors"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/compat/specimen"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
	"github.com/copycat-replication/copycat/internal/testing/released"
)

// ownersAtFirst returns the map to which a fixture's release has applied the first change.
func ownersAtFirst(fixture string) map[string]string {
	switch fixture {
	case "testdata/9f4a5fb1-newmap": // 0.9
		return nil
	case "testdata/a8eed9d1-newmap": // 0.10
		return map[string]string{}
	}
	return specimen.SecondRegistry.Initial().Owners
}

// edited returns the program after the edit that the refusal names for a fixture's release. See changelog/upgrading.md.
func edited(fixture string) copycat.TypedMachine[specimen.Registry, specimen.Request, bool] {
	machine, owners := specimen.SecondRegistry, ownersAtFirst(fixture)
	if len(owners) == 0 {
		machine.Initial = func() specimen.Registry { return specimen.Registry{Owners: maps.Clone(owners)} }
		return machine
	}
	machine.Initial = nil
	machine.Apply = func(r *specimen.Registry, request specimen.Request, _ copycat.Commit) bool {
		if r.Owners == nil {
			r.Owners = maps.Clone(owners)
		}
		return r.Apply(request)
	}
	return machine
}

// A release has applied changes to a map that its snapshot lacks. The unedited program is refused, and the edit for
// that release keeps all changes. A structure whose snapshot has the map opens with and without the edit.
func TestReleasedNewMapNeedsItsEdit(t *testing.T) {
	long.Only(t)
	forFixturesOf(t, released.Between("0.9", "0.13"), "-newmap", func(t *testing.T, fixture string) {
		stored := reported[map[string]specimen.Registry](t, fixture)
		cc := startNode(t, unpack(t, fixture))
		defer cc.Shutdown()

		refused := modelrig.Must(specimen.SecondRegistry.Subscribe(t.Context(), cc, copycat.NamedID(specimen.OlderThanMap)))(t)
		modelrig.Is(t, <-refused.Errors(), copycat.ErrCodec)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		err := refused.ReadBarrier(ctx)
		for _, part := range []string{`"Owners"`, "make it empty in Initial", "leave it out of Initial"} {
			if !errors.Is(err, copycat.ErrCodec) || !strings.Contains(err.Error(), part) {
				t.Errorf("the unedited program gets %v; want a refusal with %s", err, part)
			}
		}
		must(t, refused.Unsubscribe(t.Context()))

		expect := func(name string, machine copycat.TypedMachine[specimen.Registry, specimen.Request, bool]) {
			if diff := cmp.Diff(stored[name], stateOf(t, cc, name, machine)); diff != "" {
				t.Errorf("%s (-stored +read):\n%s", name, diff)
			}
		}
		expect(specimen.CreatedWithMap, specimen.SecondRegistry)
		expect(specimen.CreatedWithMap, edited(fixture))
		expect(specimen.OlderThanMap, edited(fixture))
	})
}

func stateOf[S any](t *testing.T, cc copycat.CopyCat, name string, machine copycat.TypedMachine[S, specimen.Request, bool]) (state S) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	registry := modelrig.Must(machine.Subscribe(ctx, cc, copycat.NamedID(name)))(t)
	must(t, registry.View(ctx, copycat.Linearizable, func(s S) { state = s }))
	must(t, registry.Unsubscribe(ctx))
	return state
}
