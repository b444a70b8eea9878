package eventlog

import (
	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/internal/base"
)

// Option configures Open.
type Option func(*options)

type options struct {
	base.Config
	retention Retention
}

// WithPlacement sets where the replicas go, if Open creates the structure.
func WithPlacement(placement ...copycat.AllocationOption) Option {
	return func(o *options) { o.Placement = append(o.Placement, placement...) }
}

// WithKeyring encrypts the log. See copycat.WithKeyring.
func WithKeyring(ring *copycat.Keyring) Option { return func(o *options) { o.AddKeyring(ring) } }

// WithCodec replaces copycat.DefaultCodec.
func WithCodec[T any](codec copycat.Codec[T]) Option { return func(o *options) { o.SetCodec(codec) } }

// WithRetention makes Open store the limits that are not zero, for all handles. The others stay as they
// are. To remove an age limit, call SetRetention.
//
// Open deletes no events, because an older version of the program may call it. After a log's first event, it therefore
// only raises a limit that was chosen before. It logs a warning instead of adding or lowering one: call SetRetention for that.
func WithRetention(r Retention) Option {
	return func(o *options) { o.retention = o.retention.with(r) }
}
