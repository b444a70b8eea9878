package election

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
	subscribe []copycat.SubscribeOption
	ttl       time.Duration
	codec     base.CodecOption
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

// WithKeyring encrypts the election. See copycat.WithKeyring.
func WithKeyring(ring *copycat.Keyring) Option {
	return func(o *options) { o.subscribe = append(o.subscribe, copycat.WithKeyring(ring)) }
}

// WithTTL sets how long this handle's leaderships outlive its process or its connection to the cluster.
// The default is structures.DefaultTTL, and the minimum is one second.
func WithTTL(ttl time.Duration) Option { return func(o *options) { o.ttl = ttl } }

// WithCodec replaces copycat.DefaultCodec.
func WithCodec[T any](codec copycat.Codec[T]) Option {
	return func(o *options) { o.codec = base.WithCodec(codec) }
}
