package gossip

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestJoinReportsWhichPeersArePresent(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		found     hello
		err       error
		isPresent bool
	}{
		"a member":                {hello{cluster: testCluster(1)}, nil, true},
		"another key":             {hello{}, errors.New("no installed keys could decrypt the message"), true},
		"a newer format":          {hello{}, fmt.Errorf("%w: 2", ErrVersion), true},
		"a node's other port":     {hello{}, errDataPort, true},
		"a peer that looks":       {hello{}, nil, false},
		"a proxy's own answer":    {hello{}, errNotGossip, false},
		"a proxy without backend": {hello{}, unanswered{errors.New("EOF")}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTown(t, 1, Local)
				config := testConfig(0, wireAddress(1))
				config.Transport = w.wire.end(0)
				g, err := Start(config)
				if err != nil {
					t.Fatal(err)
				}
				w.nodes[0] = g
				g.noteAnswer(wireAddress(1), c.found, c.err) // and then the peer is silent
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				if _, err := g.Join(ctx); !errors.Is(err, ErrNoCluster) || errors.Is(err, ErrPeerPresent) != c.isPresent {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}
