package eventlog

import (
	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Option configures Open.
type Option func(*options)

type options struct {
	placement []copycat.AllocationOption
	subscribe []copycat.SubscribeOption
	codec     base.CodecOption
	retention Retention
}

func newOptions(opts []Option) options {
	var o options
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

// WithKeyring encrypts the log. See copycat.WithKeyring.
func WithKeyring(ring *copycat.Keyring) Option {
	return func(o *options) { o.subscribe = append(o.subscribe, copycat.WithKeyring(ring)) }
}

// WithCodec replaces copycat.DefaultCodec.
func WithCodec[T any](codec copycat.Codec[T]) Option {
	return func(o *options) { o.codec = base.WithCodec(codec) }
}

// WithRetention makes Open store the limits that are not zero, for all handles. The others stay as they
// are. To remove an age limit, call SetRetention.
func WithRetention(r Retention) Option {
	return func(o *options) { o.retention = o.retention.with(r) }
}
