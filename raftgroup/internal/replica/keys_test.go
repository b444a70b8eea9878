package replica

import (
	"bytes"
	"slices"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// A subscription keeps its session and its pending base when its replica is replaced. The new replica may know
// the leader before it has applied the structure's key.
func TestBaseWaitsForTheKey(t *testing.T) {
	t.Parallel()
	base := []byte("the plaintext of the base")
	keyed, err := api.NewKeyring(1, bytes.Repeat([]byte{1}, 32))
	if err != nil {
		t.Fatal(err)
	}
	for _, ring := range []*api.Keyring{nil, keyed} {
		tl := &teller{}
		if err := tl.cluster(t, &datadriven.TestData{}); err != nil {
			t.Fatal(err)
		}
		err := tl.s.inStep(tl.s.nodes[1], func(g *Replica) {
			sub := NewSession(g.host.Env, noOwner{}, api.SubscriptionConfig{Keyring: ring})
			sub.prop.Opened(200, g.now)
			sub.base, sub.baseReady = base, true
			g.sessions.attach(g, sub)
			g.sessions.tickSessions(g)
		})
		sent := slices.ContainsFunc(tl.s.flight, func(p *parcel) bool { return bytes.Contains(p.message.Bytes(), base) })
		if err != nil || sent != (ring == nil) {
			t.Errorf("%v: plaintext was sent: %t, %v", ring, sent, err)
		}
		tl.s.finish()
	}
}
