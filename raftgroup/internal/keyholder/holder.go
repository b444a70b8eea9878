// Package keyholder checks a subscription's keyring, and decides when its structure gets a new key.
//
// A subscriber's replica checks its keyring against the log, proposes keys, and encrypts what it proposes.
// Every replica drops its data from before a rotation. grouplog/keys.go has the rules, and replica/sessions_keys.go
// carries out what is decided here.
package keyholder

import (
	"cmp"
	"errors"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/internal/crypt/keys"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/retry"
)

// Holder is the step's state for a subscription to an encrypted structure. It is nil for others.
type Holder struct {
	ring      *api.Keyring // may be nil for a relay
	relay     bool         // see api.SubscriptionConfig
	cipher    *grouplog.Cipher
	proposing retry.Backoff
	poll      keyPoll

	// The keyring was last found sufficient at this version, for these keys.
	version  uint64
	verified *grouplog.Encryption
}

// New returns nil for a subscription without encryption.
func New(ring *api.Keyring, relay bool) *Holder {
	cipher := grouplog.NewCipher(ring, relay)
	if cipher == nil {
		return nil
	}
	return &Holder{ring: ring, relay: relay, cipher: cipher}
}

// Cipher encrypts what the subscription proposes.
func (k *Holder) Cipher() *grouplog.Cipher { return k.cipher }

// Verify returns a *api.KeyError unless the subscription can read on from an index. k may be nil.
func (k *Holder) Verify(st *grouplog.State, from uint64, hasSession bool) error {
	e := st.Encryption
	switch {
	case k != nil && st.IsPlain():
		return &api.KeyError{Err: api.ErrNotEncrypted}
	case e == nil:
		return nil
	case k == nil:
		return e.Active().Verify(nil)
	case k.relay && !hasSession:
		return nil
	case k.relay: // it cannot encrypt its change again after a rotation
		if k.verified = cmp.Or(k.verified, e); k.verified.Active() == e.Active() {
			return nil
		}
		return e.Active().Verify(nil)
	}
	if version := (*keys.Ring)(k.ring).Version(); version != k.version || e != k.verified {
		if err := e.Verify(k.ring, from); err != nil {
			return err
		}
		k.version, k.verified = version, e
	}
	return nil
}

// MayProposeData reports whether the replica and the subscription agree on encryption. A subscription can bring
// its session to a new replica that has not applied the key yet. k may be nil.
func (k *Holder) MayProposeData(st *grouplog.State) bool {
	return (k != nil) == (st.Encryption != nil)
}

// WantsKey reports whether the structure is yet to get the keyring's primary key. k may be nil.
func (k *Holder) WantsKey(st *grouplog.State) bool {
	if k == nil || k.ring == nil || st.Level < grouplog.KindKey.Level() {
		return false
	}
	return st.Encryption == nil || st.BaseSet && st.Encryption.Active().ID < k.ring.Primary()
}

// IsIdle is false while a rotation keeps the replica from quiescing. A blocked one runs on alarms. k may be nil.
func (k *Holder) IsIdle(st *grouplog.State) bool {
	return !k.WantsKey(st) || k.poll.isBlocked() && !k.forces(k.ring.Primary())
}

func (k *Holder) forces(key api.KeyID) bool { return (*keys.Ring)(k.ring).Forces(uint32(key)) }

// Step is what to do with a key.
type Step uint8

const (
	Wait    Step = iota // nothing yet
	Ask                 // poll the other subscribers
	Propose             // propose the key
)

// Next returns the key that encrypts a new structure, or replaces its key. It needs WantsKey. mayPoll says that
// the state's sessions are recent, and pause is the first wait before an attempt is repeated.
func (k *Holder) Next(st *grouplog.State, mayPoll bool, now time.Time, pause time.Duration, random crypt.Random) (key crypt.Key, _ Step, err error) {
	e := st.Encryption
	switch {
	case !k.proposing.IsDue(now, pause):
		return key, Wait, nil
	case e == nil:
		key, err = crypt.NewKey(k.ring, random)
	case k.forces(k.ring.Primary()) || mayPoll && !now.Before(k.poll.next):
		key, err = e.Active().Successor(k.ring)
	default:
		return key, Wait, nil
	}
	switch k.proposing.Tried(now); {
	case err != nil:
		return key, Wait, err
	case e == nil || k.forces(key.ID):
		return key, Propose, nil
	}
	return key, Ask, nil
}

// Obstacle returns why the subscription holds up the rotation to a key, or "".
func (k *Holder) Obstacle(key crypt.Key) string {
	if k.relay { // it makes one change, and its command has the keys
		return ""
	}
	switch err := key.Verify(k.ring); {
	case errors.Is(err, api.ErrWrongKey):
		return "has another secret under that ID"
	case err != nil:
		return "lacks it"
	}
	return ""
}

// MayRelease reports whether a replica's snapshot, at index held, replaces its data under old keys.
func MayRelease(st *grouplog.State, self id.Replica, held uint64) bool {
	e := st.Encryption
	return e.Awaits(self) && held >= e.Active().Since && grouplog.InConf(st.Conf, uint64(self))
}
