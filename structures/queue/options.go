package queue

import (
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Option configures Open.
type Option func(*options)

type options struct {
	placement []copycat.AllocationOption
	ttl       time.Duration
	codec     base.CodecOption
	capacity  int
	maxBytes  int64
}

func newOptions(opts []Option) options {
	o := options{ttl: structures.DefaultTTL}
	for _, opt := range opts {
		if opt != nil {
			opt(&o)
		}
	}
	return o
}

// WithPlacement sets where the replicas go, if Open creates the structure.
func WithPlacement(placement ...copycat.AllocationOption) Option {
	return func(o *options) { o.placement = append(o.placement, placement...) }
}

// WithTTL sets how long this handle's deliveries outlive its process or its connection to the cluster.
// The default is structures.DefaultTTL, and the minimum is one second.
func WithTTL(ttl time.Duration) Option { return func(o *options) { o.ttl = ttl } }

// WithCodec replaces copycat.DefaultCodec.
func WithCodec[T any](codec copycat.Codec[T]) Option {
	return func(o *options) { o.codec = base.WithCodec(codec) }
}

// WithCapacity bounds the number of items, including those in flight. Open stores the bound in the queue,
// for all handles. Zero keeps the present bound. Lowering it drops nothing.
func WithCapacity(items int) Option { return func(o *options) { o.capacity = items } }

// WithMaxBytes bounds the total size of the encoded values, in the same way as WithCapacity.
func WithMaxBytes(bytes int64) Option { return func(o *options) { o.maxBytes = bytes } }
