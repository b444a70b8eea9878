package kv

import (
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
)

// Option configures [Open].
type Option func(*options)

type options struct{ base.Config }

// WithPlacement places the map if Open creates it. An existing map keeps its placement.
func WithPlacement(placement ...copycat.AllocationOption) Option {
	return func(o *options) { o.Placement = append(o.Placement, placement...) }
}

// WithKeyring encrypts the map. See copycat.WithKeyring.
func WithKeyring(ring *copycat.Keyring) Option { return func(o *options) { o.AddKeyring(ring) } }

// WithCodec replaces copycat.DefaultCodec for this handle.
func WithCodec[T any](codec copycat.Codec[T]) Option { return func(o *options) { o.SetCodec(codec) } }

// WithDiscardUnknown lets this handle erase the JSON fields that T lacks. Use it to remove a field on purpose.
//
// Without it, a put fails with structures.ErrUnknownField if the key's value has such a field that is not null,
// and the put depends on that value: in [Map.CompareAndSwap], in a batch that requires the key's revision, or in a
// transaction that has read the key. Such a batch or transaction also fails if it deletes the key and puts another, which
// may move the value. Reads, other deletions and unconditional puts are never refused. Fields are not checked with
// another codec, or inside a type that has its own JSON methods.
func WithDiscardUnknown() Option { return func(o *options) { o.DiscardUnknown = true } }

// WithMaxValueBytes sets the largest encoded value that this handle may write, in place of structures.MaxValueBytes.
// Every handle reads values of any size. Open returns structures.ErrInvalid unless n is positive and at least
// 16 KiB below Config.MaxProposalBytes. A batch or transaction may have the larger of structures.MaxCommandBytes
// and one such value.
//
// The first value over structures.MaxValueBytes raises the map to feature level 4.
// A large value delays the map's other writes,
// and a few fill the default history: see [Map.SetHistory].
func WithMaxValueBytes(n int) Option { return func(o *options) { o.Limit.Choose(n) } }

// WithSessionTTL sets how long keys put [WithSession] outlive this handle's process or connection: one
// second or more. By default they stay until the cluster considers the node dead or the node restarts.
func WithSessionTTL(ttl time.Duration) Option { return func(o *options) { o.SessionTTL = ttl } }

// PutOption limits the lifetime of a key, or guards the put. Each put replaces the key's earlier lifetime,
// unless it has [KeepTTL].
type PutOption func(*kvpb.Write) error

// WithTTL makes the key expire after ttl, counted in log time from the put.
func WithTTL(ttl time.Duration) PutOption {
	return func(w *kvpb.Write) error {
		w.Ttl = int64(ttl)
		return checkTTL(ttl)
	}
}

func checkTTL(ttl time.Duration) error {
	if ttl <= 0 || ttl > kvstate.MaxTTL {
		return fmt.Errorf("%w: TTL %v must be positive and at most 100 years", structures.ErrInvalid, ttl)
	}
	return nil
}

// KeepTTL leaves an existing key's deadline, session and lease as they are. [WithTTL], [WithSession] and
// [WithLease] then apply only if the put creates the key.
func KeepTTL() PutOption {
	return func(w *kvpb.Write) error { w.KeepTtl = true; return nil }
}

// WithSession makes the key expire when this handle is closed or loses its session. See [Map.Session].
func WithSession() PutOption {
	return func(w *kvpb.Write) error { w.Session = true; return nil }
}
