package lock

import (
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Option configures Open and OpenSet.
type Option func(*options)

type options struct {
	base.Config
	label string
}

// WithPlacement sets where the replicas go, if Open creates the structure.
func WithPlacement(placement ...copycat.AllocationOption) Option {
	return func(o *options) { o.Placement = append(o.Placement, placement...) }
}

// WithKeyring encrypts the lock. See copycat.WithKeyring.
func WithKeyring(ring *copycat.Keyring) Option { return func(o *options) { o.AddKeyring(ring) } }

// WithTTL sets how long this handle's holds outlive its process or its connection to the cluster.
// The default is structures.DefaultTTL, and the minimum is one second.
func WithTTL(ttl time.Duration) Option { return func(o *options) { o.SessionTTL = ttl } }

// MaxLabelBytes bounds a label.
const MaxLabelBytes = 256

// WithLabel names this handle's holds in Status, for example by host and process. The default is empty.
func WithLabel(label string) Option { return func(o *options) { o.label = label } }
