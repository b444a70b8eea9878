package election

import (
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Option configures Open.
type Option func(*options)

type options struct {
	base.Config
	hasTTL bool // WithTTL was given
}

// WithPlacement sets where the replicas go, if Open creates the structure.
func WithPlacement(placement ...copycat.AllocationOption) Option {
	return func(o *options) { o.Placement = append(o.Placement, placement...) }
}

// WithKeyring encrypts the election. See copycat.WithKeyring.
func WithKeyring(ring *copycat.Keyring) Option { return func(o *options) { o.AddKeyring(ring) } }

// WithTTL sets how long this handle's leaderships outlive its process or its connection to the cluster.
// The default is structures.DefaultTTL, and the minimum is one second.
func WithTTL(ttl time.Duration) Option {
	return func(o *options) { o.SessionTTL, o.hasTTL = ttl, true }
}

// fastFailoverTTL is the default TTL under WithFastFailover.
const fastFailoverTTL = 5 * time.Second

// WithFastFailover ends this handle's term as soon as its node is killed or has been silent for about a second.
// The term is then no lease: a leader that is cut off may still act during the next term, until its TTL has passed.
// So fence its writes with [Leadership.Term]. The default TTL becomes five seconds. See copycat.WithEarlyExpiry.
func WithFastFailover() Option {
	return func(o *options) {
		o.Subscribe = append(o.Subscribe, copycat.WithEarlyExpiry())
		if !o.hasTTL {
			o.SessionTTL = fastFailoverTTL
		}
	}
}

// WithCodec replaces copycat.DefaultCodec.
func WithCodec[T any](codec copycat.Codec[T]) Option { return func(o *options) { o.SetCodec(codec) } }
