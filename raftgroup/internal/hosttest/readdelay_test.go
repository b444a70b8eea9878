package hosttest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestReadDelayBesideFaults(t *testing.T) {
	t.Parallel()
	const delay = time.Second
	inBubble(t, "deletion on full disks", func(t *testing.T) {
		c, s := reclaiming(t, 1, 1)
		n := c.Nodes[0]
		n.FS.SetCapacity(24 << 20)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		change := api.OptionsChange{Options: api.Options{ReadDelay: delay}, Fields: []api.Option{api.OptionReadDelay}}
		if _, err := n.Host.Alter(ctx, s, change); err != nil {
			t.Fatal(err)
		}
		openPile(t, n, s).growUntilFull(t)
		if _, err := n.Host.EndGroup(ctx, s, 2); err != nil {
			t.Fatal(err)
		}
	})
	inBubble(t, "a state machine fails before a committed change", func(t *testing.T) {
		_, _, ls := ledgers(t, api.Options{ReadDelay: delay})
		l := ls[0]
		l.panicAt("bad")
		if err := l.sub.Send(t.Context(), []byte("bad")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(delay / 2)
		if _, err := l.sub.ProposeAndWait(t.Context(), []byte("hidden")); !errors.Is(err, api.ErrOutcomeUnknown) || errors.Is(err, api.ErrNoResult) {
			t.Errorf("a change that reads may still miss: %v", err)
		}
	})
}
