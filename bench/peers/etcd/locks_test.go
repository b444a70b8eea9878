package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/bench/internal/load"
	"github.com/copycat-replication/copycat/copycattest"
	"github.com/copycat-replication/copycat/structures/lock"
)

// TestLocksAgreeWithEtcd has clients lock, try, unlock, stop waiting and close their sessions, in a lock set
// and with etcd's concurrency.Mutex. Verdicts, holders and queue lengths must be equal, and tokens must be
// ordered like etcd's revisions.
func TestLocksAgreeWithEtcd(t *testing.T) {
	nodes := copycattest.StartCluster(t, 3, func(c *copycat.Config) { c.SnapshotEntries = 200 }).Nodes
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			p := &lockPair{pair: &pair{T: t, random: rand.New(rand.NewPCG(seed, 0))}, newest: make(map[string]grant)}
			system, err := (&settings{snapshot: 10_000}).open(t.Context(), t.TempDir(), load.New(load.Plan{Nodes: 1, Structures: 1, Payload: load.HeaderBytes}))
			p.check(err)
			defer func() { p.check(system.Close()) }()
			p.etcd = system.(*cluster).members[0].client
			for i := range 5 {
				p.clients = append(p.clients, &lockClient{node: nodes[i%len(nodes)], label: fmt.Sprint("client ", i)})
				p.connect(p.clients[i])
			}
			for range 300 {
				p.step(p.clients[p.random.IntN(len(p.clients))])
				for _, key := range lockKeys {
					p.compare(key)
				}
			}
			for _, c := range p.clients {
				p.disconnect(c)
			}
		})
	}
}

var lockKeys = []string{"a", "b"}

type lockPair struct {
	*pair
	clients []*lockClient
	newest  map[string]grant
}

type grant struct {
	token    uint64
	revision int64
}

// lockClient has a session in each system, and at most one request.
type lockClient struct {
	node    copycat.CopyCat
	label   string
	ours    *lock.Set
	theirs  *concurrency.Session
	request *lockRequest
}

type lockRequest struct {
	key              string
	cancel           context.CancelFunc
	oursDone         chan struct{}
	theirsDone       chan struct{}
	hold             *lock.Hold
	mutex            *concurrency.Mutex
	ourErr, theirErr error
	granted          bool
}

func (r *lockRequest) wait() { <-r.oursDone; <-r.theirsDone }

func (p *lockPair) connect(c *lockClient) {
	var err, theirErr error
	c.ours, err = lock.OpenSet(p.Context(), c.node, p.Name(), lock.WithLabel(c.label), lock.WithTTL(time.Minute))
	c.theirs, theirErr = concurrency.NewSession(p.etcd)
	p.check(err, theirErr)
}

func (p *lockPair) disconnect(c *lockClient) {
	if r := c.request; r != nil {
		r.cancel()
		r.wait()
	}
	c.request = nil
	p.check(c.ours.Close(p.Context()), c.theirs.Close())
}

func (p *lockPair) step(c *lockClient) {
	switch r := c.request; {
	case p.random.IntN(15) == 0:
		p.disconnect(c)
		p.connect(c)
	case r == nil:
		p.request(c, lockKeys[p.random.IntN(len(lockKeys))], p.random.IntN(3) == 0)
	case r.granted:
		r.cancel()
		p.check(r.hold.Unlock(p.Context()), r.mutex.Unlock(p.Context()))
		c.request = nil
	default:
		r.cancel()
		if r.wait(); !errors.Is(r.ourErr, context.Canceled) || r.theirErr == nil {
			p.Fatalf("a waiter that gave up got %v, and from etcd %v", r.ourErr, r.theirErr)
		}
		c.request = nil
	}
}

func (p *lockPair) request(c *lockClient, key string, try bool) {
	ctx, cancel := context.WithCancel(p.Context())
	r := &lockRequest{key: key, cancel: cancel, oursDone: make(chan struct{}), theirsDone: make(chan struct{}), mutex: concurrency.NewMutex(c.theirs, key)}
	ours, theirs := c.ours.Lock, r.mutex.Lock
	if try {
		ours, theirs = c.ours.TryLock, r.mutex.TryLock
	}
	go func() { r.hold, r.ourErr = ours(ctx, key); close(r.oursDone) }()
	go func() { r.theirErr = theirs(ctx); close(r.theirsDone) }()
	if c.request = r; !try {
		return
	}
	r.wait()
	if errors.Is(r.ourErr, lock.ErrLocked) && errors.Is(r.theirErr, concurrency.ErrLocked) {
		c.request = nil
		cancel()
		return
	}
	p.check(r.ourErr, r.theirErr)
}

// compare waits until both systems have queued all requests for a key, and checks who holds it.
func (p *lockPair) compare(key string) {
	want := 0
	for _, c := range p.clients {
		if c.request != nil && c.request.key == key {
			want++
		}
	}
	var ours lock.Status
	var theirs *clientv3.GetResponse
	for deadline := time.Now().Add(startTimeout); ; time.Sleep(time.Millisecond) {
		var err, theirErr error
		ours, err = p.clients[0].ours.Status(p.Context(), key)
		theirs, theirErr = p.etcd.Get(p.Context(), key+"/", clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
		p.check(err, theirErr)
		if len(theirs.Kvs) == want && ours.Waiters+int(min(ours.Token, 1)) == want {
			break
		}
		if time.Now().After(deadline) {
			p.Fatalf("%d requests for %q\nlock: %+v\netcd: %v", want, key, ours, theirs.Kvs)
		}
	}
	if want == 0 {
		return
	}
	holder := p.clients[slices.IndexFunc(p.clients, func(c *lockClient) bool { return int64(c.theirs.Lease()) == theirs.Kvs[0].Lease })]
	if ours.Label != holder.label {
		p.Fatalf("%q is held by %s, and in etcd by %s", key, ours.Label, holder.label)
	}
	r := holder.request
	r.wait()
	p.check(r.ourErr, r.theirErr)
	now, before := grant{r.hold.Token(), theirs.Kvs[0].CreateRevision}, p.newest[key]
	if now.token != ours.Token || now.token < before.token || now.token > before.token != (now.revision > before.revision) {
		p.Fatalf("%q: %+v follows %+v, and the status is %+v", key, now, before, ours)
	}
	r.granted, p.newest[key] = true, now
}
