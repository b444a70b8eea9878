//go:build system

package timed_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/testing/rig"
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
	sub, err := c.Nodes[node].Host.Subscribe(api.SubscriptionConfig{Structure: c.structure, Machine: m, Keyring: ring, Join: true})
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
		if level := c.status(0).FeatureLevel; level != 1 {
			t.Errorf("the structure has level %d, want 1", level)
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

// wantBlocked checks after a while that the key is still 1, and that a node says why.
func (c *cluster) wantBlocked(node int, why string) {
	c.t.Helper()
	time.Sleep(20 * time.Second)
	blocked := c.Nodes[node].Host.SubscriptionObstacles().Rotation[c.structure]
	if key := c.status(node).Keys.Active; key != 1 || !strings.Contains(fmt.Sprint(blocked), why) {
		c.t.Fatalf("the key is %d and the obstacle %v; want key 1 and %q", key, blocked, why)
	}
}

func TestRotationWaitsUntilAllSubscribersHaveTheKey(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		canary, local, remote := c.keyring(1), c.keyring(1), c.keyring(1)
		others := []client{c.subscribeKeyed(0, local), c.subscribeKeyed(1, remote)}
		for _, k := range others {
			k.after(0)
		}
		c.rotate(canary, 2)
		c.subscribeKeyed(0, canary).after(0)
		c.wantBlocked(0, fmt.Sprintf("node %s lacks it; node %s lacks it", c.Nodes[1].ID, c.Nodes[0].ID))
		c.must(errors.Join(local.Add(2, keySecret(2)), remote.Add(2, keySecret(9))))
		c.wantBlocked(0, fmt.Sprintf("node %s has another secret", c.Nodes[1].ID))
		c.Wait(time.Minute, "quiescence of a blocked rotation", c.isQuiesced)

		c.must(errors.Join(remote.Remove(2), remote.Add(2, keySecret(2))))
		c.awaitOnlyKey(0, 2)
		for _, k := range others {
			k.after(0)
		}
		if left := c.Nodes[0].Host.SubscriptionObstacles().Rotation; len(left) > 0 {
			t.Errorf("after the rotation: %v", left)
		}
	})
}

func TestForcedRotationEndsSubscribersWithoutTheKey(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		ring := c.keyring(1)
		c.subscribeKeyed(0, ring).after(0)
		behind := c.subscribeKeyed(1, c.keyring(1))
		behind.after(0)
		c.rotate(ring, 2)
		c.wantBlocked(0, "lacks it")
		c.must(ring.Force(2))
		c.awaitOnlyKey(0, 2)
		if err := behind.ReadBarrier(c.ctx()); !errors.Is(err, api.ErrKeyMissing) {
			t.Errorf("got %v", err)
		}
	})
}

func TestRotationWaitsForAnAbsentSubscriberUntilItsSessionExpires(t *testing.T) {
	for name, leave := range map[string]func(*cluster){
		"cut off":   func(c *cluster) { c.isolate(1) },
		"stopped":   func(c *cluster) { c.Nodes[1].Stop() },
		"restarted": func(c *cluster) { c.Nodes[1].Stop(); c.Nodes[1].Start() },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, c *cluster) {
				ring := c.keyring(1)
				c.subscribeKeyed(0, ring).after(0)
				c.subscribeKeyed(1, c.keyring(1)).after(0)
				leave(c)
				c.rotate(ring, 2)
				c.wantBlocked(0, "node "+c.Nodes[1].ID.String())
				if name == "cut off" { // this rig's gossip sees a node until it stops
					c.Nodes[1].Stop()
				}
				c.Wait(10*time.Minute, "the rotation", func() bool { return c.status(0).Keys.Active == 2 })
			})
		})
	}
}

// withoutKeyMethod makes one node answer the question for a key as it answers any method that it does not know.
type withoutKeyMethod struct {
	api.Network
	failing id.Node
}

func (n withoutKeyMethod) Call(ctx context.Context, to id.Node, method uint16, request []byte) ([]byte, error) {
	if to == n.failing && method == 21 {
		method = 0
	}
	return n.Network.Call(ctx, to, method, request)
}

func TestNodeThatAnswersWithAnErrorHoldsUpARotation(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		tune := c.Tune
		c.Tune = func(cfg *raftgroup.Config) {
			tune(cfg)
			cfg.Network = withoutKeyMethod{cfg.Network, c.Nodes[1].ID}
		}
		c.Nodes[3].Start()
		ring := c.keyring(1)
		c.subscribeKeyed(3, ring).after(0)
		c.subscribeKeyed(1, c.keyring(1)).after(0)
		c.rotate(ring, 2)
		c.wantBlocked(3, fmt.Sprintf("begun: node %s does not answer", c.Nodes[1].ID))
	})
}

// There are more structures than polls may be in flight.
func TestOneKeyringRotatesManyStructures(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		const structures = 100
		ring, other := c.keyring(1), c.keyring(1)
		for i := range structures {
			c.structure = c.Born(rig.Structure(uint64(10+i)), 3, api.Options{})
			c.subscribeKeyed(0, ring).after(0)
			c.subscribeKeyed(1, other).after(0)
		}
		c.rotate(ring, 2)
		blocked := func() int { return len(c.Nodes[0].Host.SubscriptionObstacles().Rotation) }
		c.Wait(5*time.Second, "all polls", func() bool { return blocked() == structures })
		c.must(other.Add(2, keySecret(2)))
		c.Wait(15*time.Second, "all rotations", func() bool {
			rotated := 0
			for st := range c.Nodes[1].Host.Statuses() {
				if st.Keys != nil && st.Keys.Active == 2 {
					rotated++
				}
			}
			return rotated == structures && blocked() == 0
		})
	})
}
