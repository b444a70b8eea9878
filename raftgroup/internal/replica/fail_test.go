package replica

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// TestFailureKeepsItsCause: whatever stops a replica, the error is ErrGroupFailed and its cause, and says so once.
func TestFailureKeepsItsCause(t *testing.T) {
	t.Parallel()
	cause := errors.New("no such luck")
	for _, given := range []error{cause, fmt.Errorf("%w: %w", api.ErrGroupFailed, cause)} {
		s := hostileStage(t, 1)
		if err := s.inStep(s.nodes[0], func(g *Replica) { g.fail(given) }); err != nil {
			t.Fatal(err)
		}
		err := s.replicaOf(s.nodes[0]).health.Err()
		if !errors.Is(err, api.ErrGroupFailed) || !errors.Is(err, cause) || strings.Count(err.Error(), api.ErrGroupFailed.Error()) != 1 {
			t.Errorf("stopped by %q, it has failed with %q", given, err)
		}
	}
}

// TestStoppedReplicaDeliversWhatItHasSettled: a replica stops over an entry, right behind
// a change of a subscription on it. The change is committed, and delivered.
func TestStoppedReplicaDeliversWhatItHasSettled(t *testing.T) {
	t.Parallel()
	s := hostileStage(t, 1)
	p := &player{s: s, node: s.nodes[0]}
	var err error
	if p.m, err = p.node.host.Manual(api.SubscriptionConfig{Structure: s.genesis.Group.Structure, Provider: p.provide}); err != nil {
		t.Fatal(err)
	}
	s.players = append(s.players, p)
	s.pass(time.Second)
	if err := errors.Join(p.m.Offer([]byte("a")), s.inStep(p.node, func(g *Replica) {
		g.sessions.takeInboxes(g)
		g.sessions.propose(g)
		abandon := func(nonce [16]byte) wire.ProtoMessage { return &grouppb.IntentAbandon{Nonce: nonce[:]} }
		g.records.commitRecord(g, grouplog.KindIntentAbandon, abandon, func(grouplog.Outcome, error) { panic("a test has it panic") })
	})); err != nil {
		t.Fatal(err)
	}
	p.m.News()
	s.settle()
	if err, _ := p.m.NextError(); !errors.Is(err, api.ErrGroupFailed) || !p.m.News() {
		t.Fatalf("the subscription was not woken, or was told %v", err)
	}
	if got, _, _ := p.m.Poll(); string(got) != "a" {
		t.Errorf("delivered %q", got)
	}
}
