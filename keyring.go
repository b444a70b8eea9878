package copycat

import (
	"errors"
	"fmt"

	"github.com/copycat-replication/copycat/internal/node"
	engine "github.com/copycat-replication/copycat/raftgroup/api"
)

// Keyring holds the keys of encrypted structures. To rotate, Add the new key in every program, then Use it, and
// Remove the old one when copycat status no longer lists it for the cluster. docs/operations/encryption.md is the manual.
//
// It is an alias of [github.com/copycat-replication/copycat/raftgroup/api.Keyring], with these methods:
//
//   - [github.com/copycat-replication/copycat/raftgroup/api.Keyring.Add] copies a key into the keyring.
//   - [github.com/copycat-replication/copycat/raftgroup/api.Keyring.Use] makes a key the primary one. Each structure
//     rotates to that key once all its subscribers have it.
//   - [github.com/copycat-replication/copycat/raftgroup/api.Keyring.Force] is Use without the wait for other subscribers.
//   - [github.com/copycat-replication/copycat/raftgroup/api.Keyring.Remove] drops a key.
//   - [github.com/copycat-replication/copycat/raftgroup/api.Keyring.Primary] returns the primary key's ID.
//   - [github.com/copycat-replication/copycat/raftgroup/api.Keyring.String] lists the keys' IDs, without their secrets.
//   - [github.com/copycat-replication/copycat/raftgroup/api.Keyring.Format] prints String for every verb.
//   - [github.com/copycat-replication/copycat/raftgroup/api.Keyring.LogValue] logs String.
type Keyring = engine.Keyring

// KeyID numbers the keys of a Keyring, from 1. A newer key has a greater ID.
// See [github.com/copycat-replication/copycat/raftgroup/api.KeyID].
type KeyID = engine.KeyID

// KeyError says why a subscriber cannot read or write a structure: Err is the cause, and Key the key concerned.
// It ends that subscription and no other. See [github.com/copycat-replication/copycat/raftgroup/api.KeyError].
type KeyError = engine.KeyError

// The causes of a KeyError.
var (
	// ErrKeyMissing means that the structure is encrypted, and the subscriber has no keyring or lacks a key.
	ErrKeyMissing = engine.ErrKeyMissing
	// ErrWrongKey means that the subscriber's keyring has another secret under the ID of the structure's key.
	ErrWrongKey = engine.ErrWrongKey
	// ErrNotEncrypted means that the subscriber has a keyring, but the structure was first used without one.
	ErrNotEncrypted = engine.ErrNotEncrypted
	// ErrTampered means that ciphertext was altered, truncated, or moved from elsewhere.
	ErrTampered = engine.ErrTampered
)

// ErrInvalidKey means that a key or a keyring is malformed, or that a keyring has refused a change.
var ErrInvalidKey = engine.ErrInvalidKey

var errKeyringHidden = fmt.Errorf("%w: the keyring is lost if a wrapper of CopyCat replaces the state machine: wrap the result of Encrypted", errors.ErrUnsupported)

// NewKeyring returns a keyring whose primary key is a copy of secret, which must be 32 random bytes.
func NewKeyring(id KeyID, secret []byte) (*Keyring, error) { return engine.NewKeyring(id, secret) }

// ParseKeyring reads the text of a keyring file. Each line has an ID and a secret of 64 hex digits, and # starts
// a comment. A secret alone, as copycat keygen writes it, is key 1. The greatest ID is the primary key, unless
// its line ends with the word "staged". The word "force" there is Keyring.Force. The error is ErrInvalidKey,
// also if a comment says "staged" of a key that would take over. It quotes nothing from the text.
func ParseKeyring(text string) (*Keyring, error) { return engine.ParseKeyring(text) }

// WithKeyring encrypts the structure's changes, base and snapshots before they leave this node. Nodes without
// the keyring store, vote and repair as usual. The first subscriber decides permanently whether a structure is
// encrypted, and one that disagrees ends with a *KeyError. It needs feature level 2. Nil is ErrInvalidKey.
func WithKeyring(ring *Keyring) SubscribeOption {
	return func(r *subscribeRequest) error {
		r.config.Keyring = ring
		return checkKeyring(ring)
	}
}

func checkKeyring(ring *Keyring) error {
	if ring == nil || ring.Primary() == 0 {
		return fmt.Errorf("%w: the keyring is nil, or has no primary key", ErrInvalidKey)
	}
	return nil
}

// Encrypted returns the same node with [WithKeyring] as the default of every subscription, including those with
// channels and those of ready-made structures. The errors are ErrInvalidKey, and errors.ErrUnsupported if cc
// is a wrapper or a mock.
func Encrypted(cc CopyCat, ring *Keyring) (CopyCat, error) {
	if err := checkKeyring(ring); err != nil {
		return nil, err
	}
	a, err := apiOf(cc)
	if err != nil {
		return nil, err
	}
	a.Handle = node.NewHandle(a.node, ring)
	return a, nil
}
