package queue

import (
	"cmp"
	"fmt"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/lease"
)

// Option configures Open.
type Option func(*options)

type options struct {
	base.Config
	capacity int
	maxBytes int64
	retry    Retry
	timeout  time.Duration
	window   time.Duration
}

func (o options) check() error {
	if o.capacity < 0 || o.maxBytes < 0 {
		return fmt.Errorf("%w: negative bound (%d items, %d bytes)", structures.ErrInvalid, o.capacity, o.maxBytes)
	}
	err := cmp.Or(lease.CheckTTL(o.SessionTTL), o.retry.check(), base.CheckDuration("deduplication window", o.window, 0))
	if o.timeout != 0 {
		err = cmp.Or(err, base.CheckDuration("delivery timeout", o.timeout, time.Second))
	}
	return err
}

// WithPlacement sets where the replicas go, if Open creates the structure.
func WithPlacement(placement ...copycat.AllocationOption) Option {
	return func(o *options) { o.Placement = append(o.Placement, placement...) }
}

// WithKeyring encrypts the queue. See copycat.WithKeyring.
func WithKeyring(ring *copycat.Keyring) Option { return func(o *options) { o.AddKeyring(ring) } }

// WithTTL sets how long this handle's deliveries outlive its process or its connection to the cluster.
// The default is structures.DefaultTTL, and the minimum is one second.
func WithTTL(ttl time.Duration) Option { return func(o *options) { o.SessionTTL = ttl } }

// WithCodec replaces copycat.DefaultCodec.
func WithCodec[T any](codec copycat.Codec[T]) Option { return func(o *options) { o.SetCodec(codec) } }

// WithCapacity bounds the number of items, whatever their state. Open stores the bound in the queue,
// for all handles. Zero keeps the present bound. Lowering it drops nothing.
func WithCapacity(items int) Option { return func(o *options) { o.capacity = items } }

// WithMaxBytes bounds the total size of the encoded values, in the same way as WithCapacity.
func WithMaxBytes(bytes int64) Option { return func(o *options) { o.maxBytes = bytes } }

// WithRetry makes Open store the settings that are not zero in the queue, for all handles. They apply from
// each item's next failure on. It needs feature level 2.
func WithRetry(r Retry) Option { return func(o *options) { o.retry = o.retry.with(r) } }

// WithDeliveryTimeout fails each of this handle's deliveries that is not settled or extended in time. The
// minimum is one second. By default, and with zero, a live consumer keeps a delivery for as long as it
// likes. It needs feature level 2.
func WithDeliveryTimeout(d time.Duration) Option { return func(o *options) { o.timeout = d } }

// WithDeduplicationWindow sets how long after one of this handle's puts [Queue.PutOnce] remembers its key, in log
// time. The default is ten minutes. With zero, a key counts only while its item is in the queue.
func WithDeduplicationWindow(d time.Duration) Option { return func(o *options) { o.window = d } }
