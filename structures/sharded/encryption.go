package sharded

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/ability"
	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/internal/node"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// The shards of an encrypted store are encrypted structures. Its map is not, because nodes without the keyring
// delete, alter, back up and restore the store by it. The map holds a key check of its own, which keeps a server
// with the wrong keyring from taking shards. That key also encrypts forwarded requests, and so the moves.
//
// Any server may have to take over any shard. So the map's key rotates first, once every server that is up has the
// new key, and the shards follow the map.

// takeKeyring moves the keyring of a copycat.Encrypted node to the options.
func (o *options) takeKeyring(cc copycat.CopyCat) copycat.CopyCat {
	keyed, ok := cc.(ability.View[copycat.CopyCat])
	if !ok || node.KeyringOf(cc) == nil {
		return cc
	}
	o.keyring = cmp.Or(o.keyring, node.KeyringOf(cc))
	return keyed.Unwrap()
}

func random(p []byte) error {
	_, err := rand.Read(p)
	return err
}

// checkKey returns a *copycat.KeyError if this server's keyring does not fit a map.
func (m *member) checkKey(current *pb.Map) error {
	if current.Initial == 0 || len(current.Key) == 0 && m.ring == nil {
		return nil
	}
	key, err := keyOf(current)
	if err != nil {
		return err
	}
	return key.Verify(m.ring)
}

func keyOf(m *pb.Map) (crypt.Key, error) {
	if len(m.Key) == 0 {
		return crypt.Key{}, &copycat.KeyError{Err: copycat.ErrNotEncrypted}
	}
	return crypt.DecodeKey(m.Key)
}

// confirmKey is checkKey for the current map. It believes a mismatch only of a copy that has caught up.
func (m *member) confirmKey(ctx context.Context) error {
	if m.checkKey(m.state.Current()) == nil {
		return nil
	}
	return cmp.Or(mapError(m.handle.Sync(ctx, nil)), m.checkKey(m.state.Current()))
}

// editKey gives a map that is about to be created this server's primary key, and rotates a lower one if it may.
func (m *member) editKey(ctx context.Context, next *pb.Map) (err error) {
	if err := m.checkKey(next); err != nil || m.ring == nil {
		return err
	}
	var key crypt.Key
	if next.Initial == 0 {
		if err = m.handle.Require(ctx, base.V2); err == nil { // format version 1 has no key
			key, err = crypt.NewKey(m.ring, random)
		}
	} else if key, err = keyOf(next); err == nil && key.ID < m.ring.Primary() {
		var successor crypt.Key
		if successor, err = key.Successor(m.ring); err == nil && m.rotation.allows(successor, next) {
			key = successor
		}
	}
	next.Key = key.Encode()
	return err
}

// shardOptions returns the options for subscribing to a shard.
func (m *member) shardOptions() ([]copycat.SubscribeOption, error) {
	current := m.state.Current()
	if err := m.checkKey(current); err != nil || m.ring == nil {
		return nil, err
	}
	m.rotation.follow(current)
	return []copycat.SubscribeOption{copycat.WithKeyring((*copycat.Keyring)(m.rotation.shards))}, nil
}

// call is copycat.Call, with encryption if the store has a keyring. A request begins with the key's record.
func (m *member) call(ctx context.Context, cc copycat.CopyCat, node, service string, request []byte) ([]byte, error) {
	if m.ring == nil {
		return copycat.Call(ctx, cc, node, service, request)
	}
	key, err := keyOf(m.state.Current())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", copycat.ErrNotDelivered, err)
	}
	return callSealed(ctx, cc, node, service, request, m.ring, key)
}

func callSealed(ctx context.Context, cc copycat.CopyCat, node, service string, request []byte, ring *copycat.Keyring, key crypt.Key) ([]byte, error) {
	request, err := key.Seal(ring, service, random, request)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", copycat.ErrNotDelivered, err)
	}
	answer, err := copycat.Call(ctx, cc, node, service, append(key.Encode(), request...))
	if err != nil {
		return nil, err
	}
	return key.Open(ring, crypt.AnswerTo(request), answer)
}

// answering adapts a handler to what call sends.
func (m *member) answering(service string, handle copycat.CallHandler) copycat.CallHandler {
	if m.ring == nil {
		return handle
	}
	return func(ctx context.Context, request []byte) ([]byte, error) {
		key, err := crypt.DecodeKey(request[:min(len(request), crypt.KeyBytes)])
		if err != nil {
			return nil, err
		}
		sealed := request[crypt.KeyBytes:]
		if request, err = key.Open(m.ring, service, sealed); err != nil {
			return nil, err
		}
		answer, err := handle(ctx, request)
		if err != nil {
			return nil, err
		}
		return key.Seal(m.ring, crypt.AnswerTo(sealed), random, answer)
	}
}
