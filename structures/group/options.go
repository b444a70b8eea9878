package group

import (
	"time"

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

// WithKeyring encrypts the group. See copycat.WithKeyring.
func WithKeyring(ring *copycat.Keyring) Option { return func(o *options) { o.AddKeyring(ring) } }

// WithTTL sets how long this handle's members outlive its process or its connection to the cluster.
// The default is structures.DefaultTTL, and the minimum is one second.
func WithTTL(ttl time.Duration) Option { return func(o *options) { o.SessionTTL = ttl } }

// WithCodec replaces copycat.DefaultCodec.
func WithCodec[T any](codec copycat.Codec[T]) Option { return func(o *options) { o.SetCodec(codec) } }
