package calls

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/copycat-replication/copycat/bench/internal/cli"
	"github.com/copycat-replication/copycat/bench/internal/load"
)

// Kind selects the call to measure. Empty means none: the system measures proposals.
type Kind string

// The kinds of calls.
const (
	Put  Kind = "put"
	Get  Kind = "get"
	Lock Kind = "lock"
	// KeyedLock is Lock, but a system that can keep many locks in one structure does so.
	KeyedLock Kind = "keyed-lock"
	Queue     Kind = "queue"
	// Mixed alternates gets and puts on a large map, with a zipfian choice of keys.
	Mixed Kind = "mixed"
)

// A map for puts or gets has keyCount keys, or fewer if their values would take more than mapBytes.
const (
	keyCount = 10_000
	mapBytes = 32 << 20
)

// ErrOneProcess refuses -call for a node in a process of its own.
var ErrOneProcess = fmt.Errorf("%w: -call needs all nodes in one process", load.ErrUnsupported)

// Flag registers k as -call.
func (k *Kind) Flag(f *flag.FlagSet) {
	cli.Choice(f, k, "call", "measure this `call` instead of proposals, with -proposers all: put or get (at random, of 10,000 keys or as many as hold 32 MiB),\nlock (each caller locks and unlocks its own lock), keyed-lock (its own key of one lock set),\nqueue (each caller puts an item, takes one and acknowledges it)\nor mixed (gets and puts in turn, of 100,000 keys with a zipfian distribution)", "", Put, Get, Lock, KeyedLock, Queue, Mixed)
}

// Store is a running cluster with a client on each node.
type Store interface {
	Put(ctx context.Context, node int, key string, value []byte) error
	Get(ctx context.Context, node int, key string) ([]byte, error)
	// NewLock returns a function that acquires and releases the named lock.
	NewLock(ctx context.Context, node int, name string) (func(context.Context) error, error)
	Close() error
}

type call func(ctx context.Context, payload []byte) error

type system struct {
	store   Store
	work    WorkQueue // for Queue
	keys    []string
	queues  []chan []byte // by node
	idle    []chan call   // by node; for Plan.Blocking
	ctx     context.Context
	cancel  context.CancelFunc
	callers sync.WaitGroup
}

// Start prepares keys or locks and starts the callers. Unless it fails, the system owns the store.
func Start(ctx context.Context, kind Kind, l *load.Load, store Store) (load.System, error) {
	p := l.Plan()
	if p.Proposers != load.AtAll || p.Structures != 1 || p.Seats() != p.Nodes {
		return nil, fmt.Errorf("%w: -call needs -proposers all, one structure and a subscriber on each node", load.ErrUnsupported)
	}
	s := &system{store: store}
	if kind == Queue {
		var err error
		if s.work, err = newQueue(ctx, store); err != nil {
			return nil, err
		}
	}
	keys := max(1, min(keyCount, mapBytes/p.Payload))
	if kind == Mixed {
		keys = mixedKeyCount
	}
	for i := range keys {
		s.keys = append(s.keys, fmt.Sprintf("key/%012d", i))
	}
	calls, errs := make([]call, p.Outstanding), make([]error, p.Outstanding)
	var preparing sync.WaitGroup
	for i := range calls {
		preparing.Go(func() { calls[i], errs[i] = s.prepare(ctx, kind, p, i) })
	}
	preparing.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	l.Unordered()
	l.Unwatched()
	for node := range p.Nodes {
		l.Consumer(node, 0).SettledElsewhere()
		s.queues = append(s.queues, make(chan []byte, p.Outstanding))
		s.idle = append(s.idle, make(chan call, p.Outstanding))
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	for i, do := range calls {
		if p.Blocking {
			s.idle[i%p.Nodes] <- do
		} else {
			s.callers.Go(func() { s.serve(do, s.queues[i%p.Nodes], l.Consumer(i%p.Nodes, 0)) })
		}
	}
	return s, nil
}

// prepare returns one caller's call. For gets and the mix, it first writes the caller's share of the keys.
func (s *system) prepare(ctx context.Context, kind Kind, p load.Plan, caller int) (call, error) {
	node := caller % p.Nodes
	switch kind {
	case Put:
		return func(ctx context.Context, payload []byte) error {
			return s.store.Put(ctx, node, s.keys[rand.IntN(len(s.keys))], payload)
		}, nil
	case Mixed:
		return s.prepareMixed(ctx, p, caller)
	case Queue:
		return queueCall(s.work, node, p.Payload), nil
	case Lock, KeyedLock:
		cycle, err := s.store.NewLock(ctx, node, fmt.Sprintf("lock/%d", caller))
		return func(ctx context.Context, _ []byte) error { return cycle(ctx) }, err
	}
	for i := caller; i < len(s.keys); i += p.Outstanding {
		if err := s.store.Put(ctx, node, s.keys[i], make([]byte, p.Payload)); err != nil {
			return nil, err
		}
	}
	return func(ctx context.Context, _ []byte) error {
		return s.get(ctx, node, s.keys[rand.IntN(len(s.keys))], p.Payload)
	}, nil
}

// get reads a key, and checks the size of its value.
func (s *system) get(ctx context.Context, node int, key string, size int) error {
	value, err := s.store.Get(ctx, node, key)
	if err == nil && len(value) != size {
		err = fmt.Errorf("get returned %d bytes, want %d", len(value), size)
	}
	return err
}

func (s *system) serve(do call, queue <-chan []byte, consumer *load.Consumer) {
	ctx, cancel := context.WithCancel(s.ctx) // callers would contend for the lock of a shared Done channel
	defer cancel()
	for {
		select {
		case payload := <-queue:
			if err := do(ctx, payload); err != nil {
				consumer.Failed(payload, err)
			} else {
				consumer.Settled(payload)
			}
		case <-ctx.Done():
			return
		}
	}
}

// Call implements load.Blocker. Each caller then makes its next call itself, where serve waits for the generator.
func (s *system) Call(ctx context.Context, node, _ int, payload []byte) error {
	do := <-s.idle[node]
	defer func() { s.idle[node] <- do }()
	return do(ctx, payload)
}

func (s *system) Leader(int) (int, error) { return 0, load.ErrUnsupported }

func (s *system) Propose(node, _ int, payload []byte) error {
	s.queues[node] <- payload // never blocks: the queue has capacity for everything outstanding
	return s.ctx.Err()
}

func (s *system) Close() error {
	s.cancel()
	s.callers.Wait()
	return s.store.Close()
}
