package sharded

import (
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/structure/kvpb"
	pb "github.com/copycat-replication/copycat/internal/structure/shardedpb"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/structures"
	"github.com/copycat-replication/copycat/structures/internal/base"
	"github.com/copycat-replication/copycat/structures/internal/kvstate"
	"github.com/copycat-replication/copycat/structures/kv"
)

// MaxShards bounds the shards of a store.
const MaxShards = shardset.MaxShards

const (
	defaultShards        = 16
	defaultTakeoverAfter = 10 * time.Second
	maxTakeoverAfter     = 365 * 24 * time.Hour
)

// Option configures [Open].
type Option func(*options)

type options struct {
	base.Config
	shards        int
	takeoverAfter time.Duration
	window        time.Duration
	keyring       *copycat.Keyring
	keyed         bool            // WithKeyring was given
	history       *kvpb.Retention // nil: the default
	historyErr    error           // why the arguments of WithHistory are invalid
}

// WithShards sets the number of shards if Open creates the store: 16 by default. With 0, Open waits for
// another server to create it.
func WithShards(n int) Option { return func(o *options) { o.shards = n } }

// WithHistory sets, if Open creates the store, how many events each shard retains for watches and how many bytes
// of keys and values they may hold. Both must be positive. The default is 32,768 events and 16 MiB for each shard,
// and only under the default does a purge shorten the history. Shards that are added later inherit the limits.
//
// The Open that creates the store waits until all shards have the limits. Give the same option to every server
// that may open the store before then.
func WithHistory(events, bytes int) Option {
	return func(o *options) { o.history, o.historyErr = kvstate.NewRetention(events, bytes) }
}

// WithTakeoverAfter sets how long this server may be down before others take over its shards: 10 s by
// default. The shards' other owners serve them meanwhile.
func WithTakeoverAfter(d time.Duration) Option { return func(o *options) { o.takeoverAfter = d } }

// WithDeduplicationWindow sets how long after one of this handle's writes a shard remembers its idempotency key, in
// log time. The default is ten minutes. With zero, a key counts only while it is among the shard's latest 65,536.
// See [WithIdempotencyKey].
func WithDeduplicationWindow(d time.Duration) Option { return func(o *options) { o.window = d } }

// WithPlacement places the Raft groups that this server creates. Give all servers the same options.
func WithPlacement(placement ...copycat.AllocationOption) Option {
	return func(o *options) { o.Placement = append(o.Placement, placement...) }
}

// WithKeyring encrypts the shards and the requests between servers. The shard map, which lists servers and holds
// no keys or values, stays readable. See copycat.WithKeyring.
func WithKeyring(ring *copycat.Keyring) Option {
	return func(o *options) { o.keyring, o.keyed = ring, true }
}

// WithCodec replaces copycat.DefaultCodec for this handle.
func WithCodec[T any](codec copycat.Codec[T]) Option { return func(o *options) { o.SetCodec(codec) } }

// WithDiscardUnknown lets this handle erase the JSON fields that T lacks. Use it to remove a field on purpose. Without it,
// a put under [IfRevision] or [Batch.Require] fails with structures.ErrUnknownField if the key's value has such a field
// that is not null. So does a batch that requires and deletes the key, and puts another. If T has fields, such a write
// therefore first reads the value from the nearest copy.
func WithDiscardUnknown() Option { return func(o *options) { o.DiscardUnknown = true } }

func newOptions(opts []Option) (options, error) {
	o, err := base.ApplyOptions(options{shards: defaultShards, takeoverAfter: defaultTakeoverAfter, window: base.DefaultWindow}, opts)
	if err != nil {
		return o, err
	}
	if o.historyErr != nil {
		return o, fmt.Errorf("history: %w", o.historyErr)
	}
	if o.takeoverAfter <= 0 || o.takeoverAfter > maxTakeoverAfter {
		return o, fmt.Errorf("%w: takeover delay %v must be positive and at most a year", structures.ErrInvalid, o.takeoverAfter)
	}
	if err := base.CheckDuration("deduplication window", o.window, 0); err != nil {
		return o, err
	}
	if o.keyed && (o.keyring == nil || o.keyring.Primary() == 0) {
		return o, fmt.Errorf("%w: the keyring is nil, or has no primary key", copycat.ErrInvalidKey)
	}
	if o.shards == 0 {
		return o, nil
	}
	return o, checkShards(o.shards)
}

func checkShards(n int) error {
	if n < 1 || n > MaxShards {
		return fmt.Errorf("%w: %d shards, must be 1 to %d", structures.ErrInvalid, n, MaxShards)
	}
	return nil
}

// WriteOption modifies a put or a delete.
type WriteOption func(request *pb.Write, change *kvpb.Write) error

// keyOption makes an option that Commit refuses, since it has no key to apply it to.
func keyOption(name string, apply WriteOption) WriteOption {
	return func(request *pb.Write, change *kvpb.Write) error {
		if change == nil {
			return fmt.Errorf("%w: %s applies to one key, not to a batch", structures.ErrInvalid, name)
		}
		return apply(request, change)
	}
}

// WithTTL makes the key expire after ttl, counted in log time from the put. A put without it clears the TTL.
func WithTTL(ttl time.Duration) WriteOption {
	return keyOption("a TTL", func(_ *pb.Write, change *kvpb.Write) error {
		if change.Type != kvpb.Write_PUT {
			return fmt.Errorf("%w: a delete takes no TTL", structures.ErrInvalid)
		}
		return kv.WithTTL(ttl)(change)
	})
}

// IfRevision fails the write with [ErrConflict] unless the key has this revision. Revision 0 requires that
// the key does not exist. A put then erases no field that T lacks: see [WithDiscardUnknown].
func IfRevision(revision uint64) WriteOption {
	return keyOption("a condition", func(request *pb.Write, change *kvpb.Write) error {
		request.Revisions = append(request.Revisions, &kvpb.KeyCondition{Key: change.Key, Revision: revision})
		return nil
	})
}

// IfExists fails the write with [ErrConflict] unless the key exists.
func IfExists() WriteOption {
	return keyOption("a condition", func(request *pb.Write, change *kvpb.Write) error {
		request.Existing = append(request.Existing, change.Key)
		return nil
	})
}

// WithIdempotencyKey makes a write or batch safe to repeat on any server: a repetition changes nothing and
// returns the first result, even ErrConflict. The scope of id is the written key, or its tag. An empty id has no effect.
//
// A shard remembers an id for the time of [WithDeduplicationWindow], and after that while it is among the shard's
// latest 65,536. A shard that remembers 1,048,576 refuses new ones with [ErrFull]. The window needs feature level 6,
// so after an upgrade from release 0.13 it applies once that upgrade is final.
func WithIdempotencyKey(id string) WriteOption {
	return func(request *pb.Write, _ *kvpb.Write) error {
		if id != "" {
			request.Token = max(xxhash.Sum64String(id), 1)
		}
		return base.CheckSize("idempotency key", len(id), structures.MaxKeyBytes)
	}
}
