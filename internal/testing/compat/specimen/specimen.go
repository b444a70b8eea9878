// Package specimen is a program that uses every ready-made structure and a TypedMachine. The
// compatibility tests compile it against release 2634e33e too, so it may use only what that has.
package specimen

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/structures/election"
	"github.com/copycat-replication/copycat/structures/eventlog"
	"github.com/copycat-replication/copycat/structures/group"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/queue"
	"github.com/copycat-replication/copycat/structures/sharded"
	"github.com/copycat-replication/copycat/structures/value"
)

// never is a TTL that outlasts the checked-in data.
const never = 90 * 365 * 24 * time.Hour

// Note is the type of most values, stored by the default JSON codec.
type Note struct {
	Label string
	Part  int
}

// Set has one handle on each structure.
type Set struct {
	kv       *kv.Map[Note]
	tokens   *kv.Map[string]
	store    *sharded.Store[Note]
	log      *eventlog.Log[Note]
	queue    *queue.Queue[Note]
	value    *value.Value[Note]
	counter  *value.Counter
	lock     *lock.Lock
	election *election.Election[Note]
	group    *group.Group[Note]
	typed    *copycat.Typed[[]string, string, int]
}

// Open opens or creates the structures. Leases have the given TTL. The handles end with the node.
func Open(ctx context.Context, cc copycat.CopyCat, ttl time.Duration) (*Set, error) {
	var s Set
	var errs [11]error
	s.kv, errs[0] = kv.Open[Note](ctx, cc, "kv")
	s.tokens, errs[1] = kv.Open[string](ctx, cc, "tokens")
	s.store, errs[2] = sharded.Open[Note](ctx, cc, "store", sharded.WithShards(2))
	s.log, errs[3] = eventlog.Open[Note](ctx, cc, "log", eventlog.WithRetention(eventlog.Retention{MaxAge: never, MaxBytes: 1 << 30}))
	s.queue, errs[4] = queue.Open[Note](ctx, cc, "queue", queue.WithTTL(ttl), queue.WithCapacity(5000))
	s.value, errs[5] = value.Open[Note](ctx, cc, "value")
	s.counter, errs[6] = value.OpenCounter(ctx, cc, "counter")
	s.lock, errs[7] = lock.Open(ctx, cc, "lock", lock.WithTTL(ttl))
	s.election, errs[8] = election.Open[Note](ctx, cc, "election", election.WithTTL(ttl))
	s.group, errs[9] = group.Open[Note](ctx, cc, "group", group.WithTTL(ttl))
	s.typed, errs[10] = copycat.TypedMachine[[]string, string, int]{
		Apply: func(labels *[]string, label string, _ copycat.Commit) int {
			*labels = append(*labels, label)
			return len(*labels)
		},
	}.Subscribe(ctx, cc, copycat.NamedID("typed"))
	return &s, errors.Join(errs[:]...)
}

// Grow adds a shard to the sharded store.
func (s *Set) Grow(ctx context.Context) error { return errOf(s.store.AddShard(ctx)) }

// Write changes every structure once or more. Each call needs a new label. It leaves one more item in
// the queue, and no lease.
func (s *Set) Write(ctx context.Context, label string) error {
	first, second := Note{label, 1}, Note{label, 2}
	offset, err := s.log.Append(ctx, first, second)
	if err = errors.Join(err,
		s.log.SetOffset(ctx, label, offset),
		errOf(s.kv.Batch().Put(label, second).Put("deleted", first).Commit(ctx)),
		errOf(s.kv.Put(ctx, label, first, kv.WithTTL(never))),
		errOf(s.kv.Delete(ctx, "deleted")),
		errOf(s.store.Put(ctx, label, second, sharded.WithIdempotencyKey(label))),
		errOf(s.store.Put(ctx, label, first, sharded.WithTTL(never))),
		errOf(s.value.Set(ctx, first)),
		errOf(s.counter.Add(ctx, 1)),
		errOf(s.typed.Propose(ctx, label)),
		errOf(s.queue.Put(ctx, first)),
		errOf(s.queue.Put(ctx, second)),
	); err != nil {
		return err
	}
	release, err := s.Hold(ctx, label)
	if err != nil {
		return err
	}
	if err := release(ctx); err != nil {
		return err
	}
	job, err := s.queue.Take(ctx)
	if err != nil {
		return err
	}
	return job.Ack(ctx)
}

// Hold takes the lock, the leadership, a membership and a queue item, and checks that their numbers exceed
// all earlier ones. release ends the leases and returns the item.
func (s *Set) Hold(ctx context.Context, label string) (release func(context.Context) error, err error) {
	hold, lockErr := s.lock.Lock(ctx)
	leadership, electionErr := s.election.Campaign(ctx, Note{Label: label})
	member, groupErr := s.group.Join(ctx, label, Note{Label: label})
	job, queueErr := s.queue.Take(ctx)
	if err := errors.Join(lockErr, electionErr, groupErr, queueErr); err != nil {
		return nil, err
	}
	release = func(ctx context.Context) error {
		return errors.Join(job.Nack(ctx), member.Leave(ctx), leadership.Resign(ctx), hold.Unlock(ctx))
	}
	return release, errors.Join(s.advance(ctx, "lock", hold.Token()), s.advance(ctx, "election", leadership.Term()), s.advance(ctx, "group", member.ID()))
}

// advance records a token, which must exceed the last one under that key.
func (s *Set) advance(ctx context.Context, key string, token uint64) error {
	result, err := s.tokens.Put(ctx, key, strconv.FormatUint(token, 10))
	if err != nil {
		return err
	}
	previous, err := result.Previous()
	if errors.Is(err, kv.ErrNotFound) {
		return nil
	}
	last, parseErr := strconv.ParseUint(previous.Value, 10, 64)
	if err = errors.Join(err, parseErr); err == nil && token <= last {
		return fmt.Errorf("%s: token %d after %d", key, token, last)
	}
	return err
}

func errOf[T any](_ T, err error) error { return err }
