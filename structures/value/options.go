package value

import (
	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Option configures Open.
type Option func(*options)

type options struct{ base.Config }

// WithPlacement sets where the replicas go, if Open creates the structure.
func WithPlacement(placement ...copycat.AllocationOption) Option {
	return func(o *options) { o.Placement = append(o.Placement, placement...) }
}

// WithKeyring encrypts the value. See copycat.WithKeyring.
func WithKeyring(ring *copycat.Keyring) Option { return func(o *options) { o.AddKeyring(ring) } }

// WithMaxValueBytes sets the largest encoded value that this handle may write, in place of structures.MaxValueBytes.
// Every handle reads values of any size. Open returns structures.ErrInvalid unless n is positive and at least
// 16 KiB below Config.MaxProposalBytes.
//
// The first value over structures.MaxValueBytes raises the structure to feature level 4.
func WithMaxValueBytes(n int) Option { return func(o *options) { o.Limit.Choose(n) } }

// WithCodec replaces copycat.DefaultCodec.
func WithCodec[T any](codec copycat.Codec[T]) Option { return func(o *options) { o.SetCodec(codec) } }

// WithDiscardUnknown lets this handle erase the JSON fields that T lacks. Use it to remove a field on purpose. Without it,
// [Value.CompareAndSwap] fails with structures.ErrUnknownField if the value has such a field that is not null.
func WithDiscardUnknown() Option { return func(o *options) { o.DiscardUnknown = true } }
