package health

import (
	"errors"
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/security"
)

// The byte behind a node's statement about its upgrade says what its build can do.
const release013, thisBuild = "statement..\x01", "statement..\x03"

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
			{ID: id.Node{1}, Alive: true, Security: security.Posture{Key: strict, TLS: c.own}, Upgrade: thisBuild},
			{ID: id.Node{2}, Alive: !c.down, Security: security.Posture{TLS: c.peer}},
		}
		f := Facts{Self: id.Node{1}, Nodes: nodes, Expected: nodes, Peers: nodes[1:], Rehearsals: map[id.Node]ProbeResult{{2}: c.rehearsal}}
		if got := f.plainConditions(); (len(got) == 0) != (c.want == "") || len(got) > 0 && !strings.Contains(got[0].Remedy, c.want) {
			t.Errorf("%s: got %+v, want %q", name, got, c.want)
		}
	}
}

func TestNodesThatDoNotEncryptAreNamed(t *testing.T) {
	t.Parallel()
	key := security.Posture{Key: security.Required}
	for name, c := range map[string]struct {
		peer  gossip.Node
		named bool
	}{
		"0.13 with a key":        {gossip.Node{Alive: true, Security: key, Upgrade: release013}, true},
		"0.13, down":             {gossip.Node{Security: key, Upgrade: release013}, false},
		"0.13 with certificates": {gossip.Node{Alive: true, Security: security.Strict.Posture(), Upgrade: release013}, false},
		"0.13 without a key":     {gossip.Node{Alive: true, Upgrade: release013}, false},
		"this build":             {gossip.Node{Alive: true, Security: key, Upgrade: thisBuild}, false},
	} {
		self := gossip.Node{ID: id.Node{1}, Alive: true, Security: c.peer.Security, Upgrade: thisBuild}
		c.peer.ID = id.Node{2}
		got := (&Facts{Self: self.ID, Nodes: []gossip.Node{self, c.peer}}).plainConditions()
		if (len(got) > 0) != c.named || c.named && got[0].Remedy != "upgrade node "+c.peer.ID.String() {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
