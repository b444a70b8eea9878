package keyholder

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/fixture"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
)

// keyring has the keys 1 to n, of which n is the primary one.
func keyring(t *testing.T, n api.KeyID) *api.Keyring {
	t.Helper()
	ring, err := api.NewKeyring(1, bytes.Repeat([]byte{1}, 32))
	for key := api.KeyID(2); key <= n && err == nil; key++ {
		err = errors.Join(ring.Add(key, bytes.Repeat([]byte{byte(key)}, 32)), ring.Use(key))
	}
	if err != nil {
		t.Fatal(err)
	}
	return ring
}

func notRandom([]byte) error { return nil }

// encryptedState has had the keys 1 to n, each from ten times its ID on.
func encryptedState(t *testing.T, n api.KeyID) *grouplog.State {
	t.Helper()
	st := fixture.NewTestState()
	st.Level, st.BaseSet, st.Encryption = grouplog.Level2, true, &grouplog.Encryption{}
	for id := api.KeyID(1); id <= n; id++ {
		key, err := crypt.NewKey(keyring(t, id), notRandom)
		if err != nil {
			t.Fatal(err)
		}
		st.Encryption.Keys = append(st.Encryption.Keys, grouplog.KeyUse{Key: key, Since: 10 * uint64(id)})
	}
	return st
}

func TestWhichKeyringsFit(t *testing.T) {
	t.Parallel()
	plain, rotated, onlyNew := fixture.NewTestState(), encryptedState(t, 2), keyring(t, 2)
	if plain.BaseSet = true; onlyNew.Remove(1) != nil {
		t.Fatal("the old key is not removed")
	}
	for name, c := range map[string]struct {
		ring *api.Keyring
		st   *grouplog.State
		from uint64
		fits bool
	}{
		"none, for a plain structure":      {nil, plain, 0, true},
		"one, for a plain structure":       {keyring(t, 1), plain, 0, false},
		"none, for an encrypted structure": {nil, rotated, 20, false},
		"all keys":                         {keyring(t, 2), rotated, 0, true},
		"only the old key":                 {keyring(t, 1), rotated, 20, false},
		"only the new key, for old data":   {onlyNew, rotated, 19, false},
		"only the new key, for new data":   {onlyNew, rotated, 20, true},
	} {
		err := New(c.ring, false).Verify(c.st, c.from, true)
		if _, refused := errors.AsType[*api.KeyError](err); refused == c.fits {
			t.Errorf("%s: %v", name, err)
		}
	}
	relay := New(nil, true)
	if relay.Verify(encryptedState(t, 1), 0, true) != nil || relay.Verify(rotated, 0, true) == nil {
		t.Error("a relay's session does not end with the rotation")
	}
}

func TestRotationAsksFirstUnlessForced(t *testing.T) {
	t.Parallel()
	st, now, ring := encryptedState(t, 1), fixture.T0, keyring(t, 2)
	k := New(ring, false)
	next := func(mayPoll bool, want Step) crypt.Key {
		t.Helper()
		key, step, err := k.Next(st, mayPoll, now, 0, notRandom)
		if step != want || err != nil {
			t.Fatalf("step %d, want %d: %v", step, want, err)
		}
		return key
	}
	if k.IsIdle(st) || !New(keyring(t, 1), false).IsIdle(st) {
		t.Fatal("not exactly the newer keyring has work")
	}
	next(false, Wait)
	key, nodes := next(true, Ask), []id.Node{fixture.NodeN(2)}
	k.BeginPoll(now, 1, time.Second)
	next(true, Wait)
	if k.EndPoll(now, key, nodes, nil) || k.poll.isBlocked() {
		t.Fatal("a node that was not asked does not lead to another poll")
	}
	lacks := map[id.Node]string{nodes[0]: New(keyring(t, 1), false).Obstacle(key)}
	for _, pause := range []time.Duration{firstKeyPause, 2 * firstKeyPause, 4 * firstKeyPause, lastKeyPause, lastKeyPause} {
		if k.EndPoll(now, key, nodes, lacks) || !k.IsIdle(st) || k.poll.next.Sub(now) != pause {
			t.Fatalf("a blocked rotation pauses for %v, want %v", k.poll.next.Sub(now), pause)
		}
	}
	if err := ring.Force(2); err != nil || k.IsIdle(st) {
		t.Fatalf("a forced rotation stays blocked: %v", err)
	}
	next(false, Propose)
	if !k.EndPoll(now, key, nodes, map[id.Node]string{nodes[0]: k.Obstacle(key)}) || k.poll.isBlocked() {
		t.Error("the rotation stays blocked although all have the key")
	}
}

func TestOldKeysAreReleasedAfterASnapshot(t *testing.T) {
	t.Parallel()
	st := encryptedState(t, 2)
	if MayRelease(st, 1, 19) || !MayRelease(st, 1, 20) || MayRelease(st, 9, 20) || MayRelease(encryptedState(t, 1), 1, 20) {
		t.Error("not exactly the members with a snapshot under the new key release the old one")
	}
}
