package health

import (
	"errors"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/security"
)

func TestNextSecurityStep(t *testing.T) {
	t.Parallel()
	const off, accept, prefer, strict = security.Off, security.Accepting, security.Preferring, security.Required
	reached := ProbeResult{Reached: true}
	for name, c := range map[string]struct {
		own, peer security.Stage
		down      bool
		rehearsal ProbeResult
		want      string // empty: no condition
	}{
		"plain":               {off, off, false, reached, ""},
		"beside a release":    {strict, off, false, reached, ""},
		"only a dead node":    {strict, prefer, true, reached, ""},
		"this node is behind": {off, accept, false, reached, "not safe yet: first restart"},
		"the peer is behind":  {accept, off, false, reached, "not safe yet: first restart"},
		"the peer is down":    {prefer, prefer, true, reached, "not safe yet: first start or remove"},
		"untested":            {accept, accept, false, ProbeResult{}, "not safe yet: this node is still testing"},
		"wrong credentials":   {accept, accept, false, ProbeResult{Err: errors.New("broken")}, "credentials: broken"},
		"all accept":          {accept, accept, false, reached, `with SecurityMode "prefer"`},
		"one still accepts":   {prefer, accept, false, ProbeResult{}, `with SecurityMode "prefer"`},
		"one still prefers":   {strict, prefer, false, reached, `with SecurityMode "strict"`},
	} {
		nodes := []gossip.Node{
			{ID: id.Node{1}, Alive: true, Security: security.Posture{Key: strict, TLS: c.own}},
			{ID: id.Node{2}, Alive: !c.down, Security: security.Posture{TLS: c.peer}},
		}
		f := Facts{Self: id.Node{1}, Nodes: nodes, Expected: nodes, Peers: nodes[1:], Rehearsals: map[id.Node]ProbeResult{{2}: c.rehearsal}}
		if got := f.plainConditions(); (len(got) == 0) != (c.want == "") || len(got) > 0 && !strings.Contains(got[0].Remedy, c.want) {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}
