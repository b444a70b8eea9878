package removal

import (
	"errors"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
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
		"repeated":                 {nodes: namesakes{former: first, alive: []id.Node{second}}, want: target{Node: first, IsFormer: true}},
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
