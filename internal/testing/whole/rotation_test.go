package whole

import (
	"bytes"
	"context"
	"errors"
	"sync"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// keyholders are the machines that have missed a rotation. Each has a keyring of its own from then on.
type keyholders struct {
	mu     sync.Mutex
	rings  map[int]*copycat.Keyring
	behind map[int]bool // the operator has not given them the newest keys yet
}

func secret(key copycat.KeyID) []byte { return bytes.Repeat([]byte{byte(key)}, 32) }

func (w *world) ringOf(machine int) *copycat.Keyring {
	w.keys.mu.Lock()
	defer w.keys.mu.Unlock()
	if own := w.keys.rings[machine]; own != nil {
		return own
	}
	return w.ring
}

func (w *world) mayLackKey(machine int) bool { return w.ringOf(machine) != w.ring }

func rotateKey(_ context.Context, c *client, _ int) {
	if c.ring != nil {
		c.changeKeys(1, func() {})
	}
}

// changeKeys calls edit, and raises the primary key by a number. It follows the manual: all keyrings that the operator
// reaches get the keys before any uses them.
func (w *world) changeKeys(by copycat.KeyID, edit func()) {
	w.keys.mu.Lock()
	defer w.keys.mu.Unlock()
	edit()
	primary, rings := w.ring.Primary()+by, []*copycat.Keyring{w.ring}
	w.logf("the primary key is %d, except on the machines %v", primary, w.keys.behind)
	for machine, ring := range w.keys.rings {
		if !w.keys.behind[machine] {
			rings = append(rings, ring)
		}
	}
	var err error
	for _, ring := range rings {
		for key := copycat.KeyID(1); key <= primary; key++ {
			err = errors.Join(err, ring.Add(key, secret(key)))
		}
	}
	for _, ring := range rings {
		err = errors.Join(err, ring.Use(primary))
	}
	if err != nil {
		w.fail("keyring", "%v", err)
	}
}

// rotateWhileDown rotates the key while a node is down. The node returns without the new key, and gets it later.
// Its own handles may end with ErrKeyMissing meanwhile, and no other node's may.
func (w *world) rotateWhileDown(ctx context.Context, c *virtual.Cluster, s virtual.Strike) {
	if w.ring == nil {
		return
	}
	virtual.Pick(s.Rand, c.Stop, c.Kill, c.Crash)(s.Node)
	w.changeKeys(0, func() {
		if w.keys.rings == nil {
			w.keys.rings, w.keys.behind = map[int]*copycat.Keyring{}, map[int]bool{}
		}
		w.keys.rings[s.Node] = new(copycat.Keyring)
	})
	w.changeKeys(1, func() { w.keys.behind[s.Node] = true })
	<-ctx.Done()
	c.Restart(s.Node)
	virtual.Sleep(w.t.Context(), virtual.Between(s.Rand, 0, 10*second))
	w.changeKeys(0, func() { delete(w.keys.behind, s.Node) })
}
