//go:build system

package procrig

import (
	"bytes"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/long"
	"github.com/copycat-replication/copycat/internal/testing/netproxy"
)

// clearTextWatch counts the pieces that pass the proxies, and those with a structure's ID, which heads each of its messages.
type clearTextWatch struct {
	structure     atomic.Pointer[copycat.ID]
	all, readable atomic.Int64
}

func (w *clearTextWatch) tap(piece []byte) {
	w.all.Add(1)
	if id := w.structure.Load(); id != nil && bytes.Contains(piece, id[:]) {
		w.readable.Add(1)
	}
}

// TestReleaseWithAKeyAlone rolls a cluster of the last release that has only a key to this build, back, and forward
// again, under writes. Its traffic is encrypted throughout.
func TestReleaseWithAKeyAlone(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	t.Run("two ports", func(t *testing.T) { rollWithAKeyAlone(t, old, false) })
	t.Run("one port", func(t *testing.T) { rollWithAKeyAlone(t, old, true) })
}

func rollWithAKeyAlone(t *testing.T, old string, singlePort bool) {
	var watch clearTextWatch
	r, s, subs := begin(t, Options{SharedKey: true, SnapshotEntries: 100, Tap: watch.tap}, func(r *Rig) {
		for _, n := range r.Nodes {
			n.Binary, n.SinglePort = old, singlePort
		}
	})
	id, err := copycat.ParseID(s.ID)
	if err != nil {
		t.Fatal(err)
	}
	watch.structure.Store(id)
	before := members(r, s)
	for _, binary := range []string{"", old, ""} {
		for _, n := range r.Nodes {
			rest := of(subs, r.Others(n)...)
			n.WaitHealthy(2 * time.Minute)
			n.Terminate()
			n.Binary = binary
			r.More(20, rest...)
			subs = append(rest, back(r, n, s))
			r.AwaitAlive(3)
			r.More(50, subs...)
			if strings.Contains(n.Log(), "kind=plain_traffic") {
				t.Errorf("node %d reports plain_traffic", n.Number)
			}
		}
	}
	if all, readable := watch.all.Load(), watch.readable.Load(); all == 0 || readable > 0 {
		t.Errorf("%d of %d pieces are in clear text", readable, all)
	}
	if after := members(r, s); !maps.Equal(after, before) {
		t.Errorf("the upgrade replaced voters: %v, then %v", before, after)
	}
	finish(t, r)
}

// TestReleaseRelaysWithAKeyAlone cuts a link. Each mix of this build and the last release is at its ends and relays it.
func TestReleaseRelaysWithAKeyAlone(t *testing.T) {
	long.Only(t)
	old := releaseBinary(t, lastRelease)
	for name, binaries := range map[string][3]string{
		"old relay":             {"", "", old},
		"old end":               {"", old, ""},
		"old end and relay":     {"", old, old},
		"old ends":              {old, old, ""},
		"this build everywhere": {},
	} {
		t.Run(name, func(t *testing.T) {
			r, s, subs := begin(t, Options{SharedKey: true}, func(r *Rig) {
				for i, n := range r.Nodes {
					n.Binary = binaries[i]
				}
			})
			a, b := r.Nodes[0], r.Nodes[1]
			lead(r, s, a, b)
			separateSites(r, 10*time.Millisecond)
			r.Wait(2*time.Minute, "direct links", func() (bool, string) { return !isRelaying(a) && !isRelaying(b), "a relay is in use" })

			healed := r.Fault("the link between nodes 1 and 2 is cut")
			r.Net.Cut(netproxy.Node(a.Number), netproxy.Node(b.Number))
			r.Net.Cut(netproxy.Node(b.Number), netproxy.Node(a.Number))
			r.More(50, subs...)
			for _, n := range []*Node{a, b} {
				r.Wait(time.Minute, "a relay", func() (bool, string) { return isRelaying(n), fmt.Sprint("node ", n.Number, " uses none") })
			}
			r.More(50, subs...)
			r.Net.Heal()
			healed()
			finish(t, r)
		})
	}
}
