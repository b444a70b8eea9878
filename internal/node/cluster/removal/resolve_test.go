package removal

import (
	"errors"
	"reflect"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/text/reason"
)

func TestMeaningOfAName(t *testing.T) {
	t.Parallel()
	type target = nodestatus.RemovalTarget
	first, second, third := id.Node{1}, id.Node{2}, id.Node{3}
	for name, c := range map[string]struct {
		nodes namesakes
		want  target
		err   error
	}{
		"down":                     {nodes: namesakes{down: []id.Node{first}}, want: target{Node: first}},
		"down, and already gone":   {nodes: namesakes{down: []id.Node{first}, former: first}, want: target{Node: first}},
		"a new disk":               {nodes: namesakes{down: []id.Node{first}, alive: []id.Node{second}}, want: target{Node: first}},
		"a second new disk":        {nodes: namesakes{former: first, down: []id.Node{second}, alive: []id.Node{third}}, want: target{Node: second}},
		"the replacement runs":     {nodes: namesakes{former: first, alive: []id.Node{second}}, want: target{Node: first, IsFormer: true}, err: ErrNodeAlive},
		"repeated, no replacement": {nodes: namesakes{former: first}, want: target{Node: first, IsFormer: true}},
		"the replacement is down":  {nodes: namesakes{former: first, down: []id.Node{second}}, want: target{Node: second, Replaces: first}},
		"it has just crashed":      {nodes: namesakes{former: first, alive: []id.Node{second}, isSilent: true}, err: ErrNodeAlive},
		"alive":                    {nodes: namesakes{alive: []id.Node{first}}, err: ErrNodeAlive},
		"gossip has not noticed":   {nodes: namesakes{former: first, alive: []id.Node{second, third}}, err: ErrNodeAlive},
		"two are down":             {nodes: namesakes{down: []id.Node{first, second}}, err: names.ErrAmbiguous},
	} {
		if got, err := c.nodes.choose(); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got %+v and %v, want %+v and %v", name, got, err, c.want, c.err)
		}
	}
}

func TestSuccessOnlyForTheNodeThatIsMeant(t *testing.T) {
	t.Parallel()
	first, second := id.Node{1}, id.Node{2}
	type results = [3]error // for Confirmed, Present and Former
	for name, c := range map[string]struct {
		nodes namesakes
		want  results
	}{
		"down":                    {namesakes{down: []id.Node{first}}, results{}},
		"gone, no replacement":    {namesakes{former: first}, results{}},
		"the replacement runs":    {namesakes{former: first, alive: []id.Node{second}}, results{ErrNodeAlive, ErrNodeAlive, nil}},
		"the replacement is down": {namesakes{former: first, down: []id.Node{second}}, results{nil, names.ErrAmbiguous, names.ErrAmbiguous}},
		"the only one runs":       {namesakes{alive: []id.Node{first}}, results{ErrNodeAlive, ErrNodeAlive, ErrNodeAlive}},
	} {
		target, refusal := c.nodes.choose()
		for _, meant := range []Meaning{Confirmed, Present, Former} {
			if err := meant.Check("cid", target, refusal); !errors.Is(err, c.want[meant]) {
				t.Errorf("%s, meaning %d: got %v, want %v", name, meant, err, c.want[meant])
			}
		}
	}
}

func TestNamesakes(t *testing.T) {
	t.Parallel()
	first, second := id.Node{1}, id.Node{2}
	surveyed := func(node id.Node, name string, state clusterstatus.NodeState) []clusterstatus.Node {
		n := clusterstatus.Node{ID: node.String(), Name: name, State: state}
		if state == clusterstatus.Offline {
			n.ReasonCode = reason.NodeDown
		}
		return []clusterstatus.Node{n}
	}
	known := []gossip.Node{
		{ID: second, Name: "cid"}, {ID: id.Node{3}, Name: "bob"}, {ID: id.Node{4}, Name: "cid", Alive: true}, {ID: id.Node{5}, Name: "cid", Left: true},
	}
	for name, c := range map[string]struct {
		surveyed []clusterstatus.Node
		known    []gossip.Node
		want     namesakes
	}{
		"down":                    {surveyed(first, "cid", clusterstatus.Offline), known, namesakes{down: []id.Node{first}}},
		"another name":            {surveyed(first, "bob", clusterstatus.Offline), nil, namesakes{}},
		"silent":                  {append(surveyed(first, "cid", clusterstatus.Unreachable), surveyed(second, "cid", clusterstatus.Up)...), nil, namesakes{alive: []id.Node{first, second}, isSilent: true}},
		"missing from the survey": {surveyed(first, "cid", clusterstatus.Up), known, namesakes{alive: []id.Node{first}, down: []id.Node{second}}},
	} {
		c.want.name = "cid"
		if got := findNamesakes("cid", id.Node{}, c.surveyed, c.known); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
