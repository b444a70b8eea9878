package timed_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/timed"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func keySecret(id api.KeyID) []byte { return bytes.Repeat([]byte{byte(id)}, 32) }

func (c *cluster) keyring(id api.KeyID) *api.Keyring {
	ring, err := api.NewKeyring(id, keySecret(id))
	c.must(err)
	return ring
}

func (c *cluster) subscribeKeyed(node int, ring *api.Keyring) client {
	c.t.Helper()
	m := &timed.Machine{}
	sub, err := c.Nodes[node].Host.Subscribe(raftgroup.SubscriptionConfig{Structure: c.structure, Machine: m, Keyring: ring, Join: true})
	c.must(err)
	return client{sub, m, c}
}

func (c *cluster) rotate(ring *api.Keyring, to api.KeyID) {
	c.must(errors.Join(ring.Add(to, keySecret(to)), ring.Use(to)))
}

func (c *cluster) awaitOnlyKey(node int, key api.KeyID) {
	c.t.Helper()
	c.Wait(10*time.Minute, "the end of the rotation", func() bool {
		st := c.status(node).Keys
		return st != nil && st.Active == key && len(st.Old) == 0
	})
}

func TestEncryptionNeedsUpgradedMembers(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		c.old[1].Store(true)
		if _, err := c.subscribeKeyed(0, c.keyring(1)).ProposeAndWait(c.ctx(), timed.After(0)); !errors.Is(err, raftgroup.ErrUpgradeRequired) {
			t.Errorf("got %v", err)
		}
		c.old[1].Store(false)
		c.subscribeKeyed(0, c.keyring(1)).timerTakes(time.Second) // nothing was decided
	})
}

func TestKeyringLeavesAPlainStructureAlone(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		plain := c.subscribe(0, 0)
		plain.after(0)
		c.Nodes[3].Start()
		for _, node := range []int{1, 3} {
			if err := c.subscribeKeyed(node, c.keyring(1)).AwaitLevel(c.ctx()); !errors.Is(err, api.ErrNotEncrypted) {
				t.Errorf("node %d: %v", node, err)
			}
		}
		plain.after(0)
		c.old[1].Store(true)
		if level := plain.AvailableFeatureLevel(); level != 1 {
			t.Errorf("the structure has level %d, which prevents a rollback", level)
		}
	})
}

func TestRotationOutlivesALostReplica(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		ring := c.keyring(1)
		k := c.subscribeKeyed(0, ring)
		for range 30 {
			k.after(0)
		}
		c.Nodes[2].Stop()
		c.rotate(ring, 2)
		time.Sleep(20 * time.Second)
		c.rotate(ring, 3)
		time.Sleep(20 * time.Second)
		if st := c.status(0).Keys; len(st.Old) != 2 || len(st.Waiting) != 1 || st.Waiting[0] != c.Nodes[2].ID.String() {
			t.Errorf("with a replica down: %+v", st)
		}
		c.Nodes[3].Start()
		c.awaitOnlyKey(3, 3)
		if got := c.subscribeKeyed(3, c.keyring(3)).read().Changes; got != 30 {
			t.Errorf("the new key alone reads %d changes", got)
		}
	})
}

func TestRotationWaitsForAFullDisk(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		ring := c.keyring(1)
		leader, full, _ := c.roles()
		k := c.subscribeKeyed(leader, ring)
		k.after(0)
		c.Wait(time.Minute, "quiescence", c.isQuiesced)
		disk := c.Nodes[full].FS
		disk.SetCapacity(disk.Used())
		c.rotate(ring, 2)
		time.Sleep(20 * time.Second)
		k.after(0)
		if st := c.status(leader).Keys; st.Active != 2 || len(st.Old) != 1 || len(st.Waiting) != 1 || st.Waiting[0] != c.Nodes[full].ID.String() {
			t.Errorf("with a full disk: %+v", st)
		}
		disk.SetCapacity(0)
		c.awaitOnlyKey(full, 2)
		if got := c.subscribeKeyed(full, c.keyring(2)).read().Changes; got != 2 {
			t.Errorf("the new key alone reads %d changes", got)
		}
	})
}

// The rotation ends without a replica that was replaced, whose node then returns with only the new key.
func TestReplacedReplicaReturnsWithTheNewKey(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		ring := c.keyring(1)
		c.subscribeKeyed(0, ring).after(0)
		c.Wait(time.Minute, "quiescence", c.isQuiesced)
		c.Nodes[2].Stop()
		c.rotate(ring, 2)
		c.Nodes[3].Start()
		c.awaitOnlyKey(3, 2)
		c.Nodes[2].Start()
		c.Wait(time.Minute, "a subscription with the new key", func() bool {
			time.Sleep(time.Second)
			return c.subscribeKeyed(2, c.keyring(2)).ReadBarrier(c.ctx()) == nil
		})
	})
}

func TestEncryptionSurvivesRecovery(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		ring := c.keyring(1)
		c.subscribeKeyed(1, ring).after(0)
		c.Wait(time.Minute, "quiescence", c.isQuiesced)
		c.Nodes[1].Stop()
		c.Nodes[2].Stop()
		c.recoverFrom(c.Nodes[0]) // which never had the key
		if err := c.subscribe(0, 0).ReadBarrier(c.ctx()); !errors.Is(err, api.ErrKeyMissing) {
			t.Errorf("without a keyring: %v", err)
		}
		k := c.subscribeKeyed(0, ring)
		if k.after(0); k.read().Changes != 2 {
			t.Errorf("got %+v", k.State())
		}
		c.rotate(ring, 2)
		c.awaitOnlyKey(0, 2)
		c.Wait(time.Minute, "quiescence", func() bool { return c.status(0).Quiet })
	})
}
