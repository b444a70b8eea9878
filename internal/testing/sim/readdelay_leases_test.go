//go:build system

package sim

import (
	"context"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func readDelayChange(delay time.Duration) api.OptionsChange {
	return api.OptionsChange{Options: api.Options{ReadDelay: delay}, Fields: []api.Option{api.OptionReadDelay}}
}

// TestLeaseWithReadDelay checks that a short outage and a slow disk end no session, although the owner then
// holds back for the whole delay what it has missed. A long outage still does.
func TestLeaseWithReadDelay(t *testing.T) {
	const ttl = 4 * time.Second
	for _, delay := range []time.Duration{ttl / 2, 2 * ttl} {
		runLeases(t, *firstSeed, ttl, func(w *leaseWorld) {
			writer := w.nodes[0]
			w.must(w.wait(writer, "the delay was not set", func() error {
				_, err := writer.host.Alter(context.Background(), w.structure, readDelayChange(delay))
				return err
			}))
			heal := w.isolate(w.owner)
			tasks{writer}.Go(func() { w.must(w.clients[writer].m.Subscription().Send(context.Background(), timed.After(time.Hour))) })
			w.pass(ttl * 3 / 4)
			w.owner.diskDelay = ttl / 2 // it knows of the commit before it can apply it
			heal()
			if w.pass(2*delay + 2*ttl); w.sessions[0].session.Err() != nil {
				w.broken("with a delay of %s, the session of a live owner ended", delay)
			}
			w.isolate(w.owner)
			w.await(2*ttl+delay, "the expiry", w.firstEnded)
		})
	}
}
