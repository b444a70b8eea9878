// Package keys holds the secrets of a keyring. A secret never leaves the package: callers get derived keys.
package keys

import (
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// SecretBytes is the size of a secret, and of a derived key.
const SecretBytes = 32

// ErrInvalid is api.ErrInvalidKey.
var ErrInvalid = errors.New("invalid key")

// secret is a function because reflection, and so fmt and encoders, cannot look into one.
type secret func() [SecretBytes]byte

// Ring is what api.Keyring is made of. The zero value has no keys. It is safe for concurrent use.
type Ring struct {
	version atomic.Uint64

	mu       sync.RWMutex
	secrets  map[uint32]secret
	primary  uint32
	watchers map[*func()]struct{}
}

// Add implements api.Keyring.Add.
func (r *Ring) Add(id uint32, bytes []byte) error {
	switch {
	case id == 0:
		return fmt.Errorf("%w: IDs start at 1", ErrInvalid)
	case len(bytes) != SecretBytes:
		return fmt.Errorf("%w: key %d has %d bytes instead of %d", ErrInvalid, id, len(bytes), SecretBytes)
	}
	own := [SecretBytes]byte(bytes)
	if own == [SecretBytes]byte{} {
		return fmt.Errorf("%w: key %d is all zeros", ErrInvalid, id)
	}
	return r.change(func() error {
		for other, held := range r.secrets {
			if same := held() == own; other == id && !same {
				return fmt.Errorf("%w: the keyring has another key %d", ErrInvalid, id)
			} else if other != id && same {
				return fmt.Errorf("%w: key %d has the same secret as key %d", ErrInvalid, id, other)
			}
		}
		if r.secrets == nil {
			r.secrets = map[uint32]secret{}
		}
		r.secrets[id] = func() [SecretBytes]byte { return own }
		return nil
	})
}

// Use implements api.Keyring.Use.
func (r *Ring) Use(id uint32) error {
	return r.change(func() error {
		switch {
		case r.secrets[id] == nil:
			return fmt.Errorf("%w: the keyring has no key %d", ErrInvalid, id)
		case id < r.primary:
			return fmt.Errorf("%w: key %d is older than the primary key %d", ErrInvalid, id, r.primary)
		}
		r.primary = id
		return nil
	})
}

// Remove implements api.Keyring.Remove.
func (r *Ring) Remove(id uint32) error {
	return r.change(func() error {
		if id == r.primary {
			return fmt.Errorf("%w: key %d is the primary key", ErrInvalid, id)
		}
		delete(r.secrets, id)
		return nil
	})
}

func (r *Ring) change(editLocked func() error) error {
	r.mu.Lock()
	err := editLocked()
	r.version.Add(1)
	watchers := slices.Collect(maps.Keys(r.watchers))
	r.mu.Unlock()
	for _, changed := range watchers {
		(*changed)()
	}
	return err
}

// Watch calls changed, which must not block, after each change until stop is called.
func (r *Ring) Watch(changed func()) (stop func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.watchers == nil {
		r.watchers = map[*func()]struct{}{}
	}
	r.watchers[&changed] = struct{}{}
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.watchers, &changed)
	}
}

// Version grows with each change.
func (r *Ring) Version() uint64 { return r.version.Load() }

// Primary returns the ID of the primary key, or 0.
func (r *Ring) Primary() uint32 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.primary
}

// IDs lists the keys in ascending order.
func (r *Ring) IDs() []uint32 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.Sorted(maps.Keys(r.secrets))
}

// Derive applies HKDF-SHA-256 to a secret. It returns nil if the ring, which may be nil, lacks it.
func (r *Ring) Derive(id uint32, salt []byte, info string) []byte {
	if r == nil {
		return nil
	}
	r.mu.RLock()
	held := r.secrets[id]
	r.mu.RUnlock()
	if held == nil {
		return nil
	}
	bytes := held()
	key, _ := hkdf.Key(sha256.New, bytes[:], salt, info, SecretBytes) // only other sizes can fail
	return key
}
