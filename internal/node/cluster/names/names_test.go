package names

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestResolve(t *testing.T) {
	named, ulid := id.NamedStructure, id.Structure{1}.String()
	known := map[id.Structure]catalog.Label{named("unlabeled"): {}}
	for _, name := range []string{"orders", "catalog", "name:odd", ulid} {
		known[named(name)] = catalog.Label{Name: name}
	}
	for text, want := range map[string]id.Structure{
		"orders": named("orders"), "name:orders": named("orders"), named("orders").String(): named("orders"),
		"unlabeled": named("unlabeled"), "catalog": catalog.ID, "name:catalog": named("catalog"),
		"name:odd": named("name:odd"), ulid: named(ulid), id.Structure{2}.String(): {2},
	} {
		if got, err := Resolve(text, known); got.ID != want || err != nil {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"ordres", "name:Orders", "orders "} {
		_, err := Resolve(text, known)
		if e, ok := errors.AsType[*UnknownError](err); !ok || e.Nearest != "orders" {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestResolveNode(t *testing.T) {
	nodes := []gossip.Node{{ID: id.Node{1}, Name: "oslo"}, {ID: id.Node{2}, Name: "oslo", Left: true}, {ID: id.Node{3}, Name: "twin"}, {ID: id.Node{4}, Name: "twin"}, {ID: id.Node{5}}}
	for text, want := range map[string]id.Node{"oslo": {1}, id.Node{3}.String(): {3}, id.Node{9}.String(): {9}} {
		if got, err := ResolveNode(text, nodes); got != want || err != nil {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	if _, err := ResolveNode("twin", nodes); !errors.Is(err, ErrAmbiguous) {
		t.Error(err)
	}
	for _, text := range []string{"olso", ""} {
		_, err := ResolveNode(text, nodes)
		if e, ok := errors.AsType[*UnknownError](err); !ok || e.Nearest != "oslo" {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestAnnotateError(t *testing.T) {
	s := id.Structure{1}.String()
	nameOf := func(ulid string) string { return map[string]string{s: "a\x1b"}[ulid] }
	err := fmt.Errorf("group %s@3.1 on %s: %w", s, id.Node{2}, context.Canceled)
	got := AnnotateError(AnnotateError(err, nameOf), nameOf)
	if want := strings.Replace(err.Error(), "@3.1", `@3.1 ("a\x1b")`, 1); got.Error() != want || !errors.Is(got, context.Canceled) {
		t.Errorf("got %v, want %s", got, want)
	}
}

// oneStructure is a catalog and a host with one structure. It can lose its label, as an older build does.
type oneStructure struct {
	Catalog
	mu      sync.Mutex
	record  catalog.Labeled
	commits int
}

func (o *oneStructure) Labels(context.Context, []id.Structure) ([]catalog.Labeled, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return []catalog.Labeled{o.record}, nil
}

func (o *oneStructure) SetLabels(_ context.Context, labels []catalog.Labeled) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, l := range labels {
		o.record.Label, o.commits = l.Label, o.commits+1
	}
	return nil
}

func (*oneStructure) Kept() []id.Group { return nil }

func (o *oneStructure) GroupStatus(s id.Structure) (api.GroupStatus, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return api.GroupStatus{Group: id.Group{Structure: s, Incarnation: id.Incarnation{Birth: o.record.Birth}}, Subscriptions: 1}, true
}

func (*oneStructure) Statuses() iter.Seq[*api.GroupStatus] {
	return func(func(*api.GroupStatus) bool) {}
}

func TestLostLabelIsRecordedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		label := catalog.Label{Name: "orders", Kind: "kv"}
		c := &oneStructure{record: catalog.Labeled{Structure: id.NamedStructure("orders"), Birth: 1}}
		var r Registry
		var logged bytes.Buffer
		log := r.Logger(slog.New(slog.NewTextHandler(&logged, nil))).With("group", c.record.Structure.String()+"@1")
		r.Attach(c, c)
		go r.Run(t.Context())
		if err := r.Add(label); err != nil {
			t.Fatal(err)
		}
		if log.Info("elected"); !strings.Contains(logged.String(), "structure_name=orders") {
			t.Errorf("logged %s", &logged)
		}
		loseLabel := func(wantLabel catalog.Label, wantCommits int, birth uint64) {
			t.Helper()
			time.Sleep(time.Hour + time.Millisecond)
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.record.Label != wantLabel || c.commits != wantCommits {
				t.Fatalf("%+v after %d commits", c.record.Label, c.commits)
			}
			c.record.Label, c.record.Birth = catalog.Label{}, birth
		}
		loseLabel(label, 1, 1)
		loseLabel(label, 2, 2)
		loseLabel(catalog.Label{}, 2, 2) // a new incarnation does not inherit the kind
	})
}
