package whole

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
	"github.com/copycat-replication/copycat/structures/kv"
	"github.com/copycat-replication/copycat/structures/lock"
	"github.com/copycat-replication/copycat/structures/sharded"
)

// sitesMaps are few, so that both sites use the same names. The last does not exist at first.
var sitesMaps = []string{"red", "green", "blue"}

// work does what programs and operators do in a site that leads.
func (s *sitesRun) work(site *sitesSite) {
	for range 1 + s.r.IntN(3) {
		node := virtual.Pick(s.r, site.nodes...)
		name := virtual.Pick(s.r, sitesMaps...)
		outsiderWorks := s.outsider >= 0 && s.outsiderSide == site && s.runs(s.outsider)
		s.draw(
			liveStep{3, func() { s.write(site, node, name) }},
			liveStep{1, func() { s.delete(site, node, name) }},
			liveStep{3, func() {
				s.delete(site, node, name)
				s.write(site, node, name)
			}},
			liveStep{2, func() { s.growStore(site, node) }},
			liveStep{2, func() { s.writeAndAwait(site, node, name) }},
			liveStep{liveIf(outsiderWorks, 5), func() { s.writeAndAwait(site, s.outsider, name) }},
			liveStep{2, func() { s.lock(site, node, virtual.Pick(s.r, s.locks...)) }},
			liveStep{liveIf(!s.together && len(s.locks) < 4, 3), func() {
				for range 3 {
					s.locks = append(s.locks, s.unique("lock"))
					s.lock(site, node, s.locks[len(s.locks)-1])
					s.release(site, s.locks[len(s.locks)-1])
				}
			}},
		)
	}
}

// record enters a write into the model. A process that has crashed has told nobody of its result.
func (s *sitesRun) record(site *sitesSite, p *virtual.Process, name, key string, err error) {
	status, _ := p.Node.DataStructureStatus(copycat.NamedID(name))
	s.calls.Lock()
	defer s.calls.Unlock()
	if err != nil || p.Crashed() {
		s.uncertain[key] = true
		site.history.content(name)
		return
	}
	site.history.add(name, key)
	s.births[key] = status.Incarnation.Birth
	if s.mayReachOther(site) {
		site.other.history.content(name).may[key] = true
	}
}

// mayReachOther reports whether the other site may get a change. A cut link keeps what was sent, so a standby may still
// get it when the link heals.
func (s *sitesRun) mayReachOther(site *sitesSite) bool {
	return s.together || !site.other.leads && !s.diverged()
}

// writeOnce writes a new key, which belongs to the history of the given site.
func (s *sitesRun) writeOnce(ctx context.Context, site *sitesSite, p *virtual.Process, name string) error {
	s.dropAwaits(func(a sitesAwait) bool { return a.p == p && a.name == name })
	key := s.unique("key")
	err := s.put(ctx, p.Node, name, key)
	s.record(site, p, name, key, err)
	if err == nil {
		s.c.Note("node %d has put %s into %q", p.Index, key, name)
	}
	return err
}

// write writes a new key, and re-creates the structure if it was deleted.
func (s *sitesRun) write(site *sitesSite, node int, name string) bool {
	p := s.c.Process(node)
	return s.must("a site that leads takes writes", node, func(ctx context.Context) error {
		err := s.writeOnce(ctx, site, p, name)
		if errors.Is(err, copycat.ErrDeleted) && name != liveStore {
			if err = p.Node.CreateDataStructure(ctx, copycat.NamedID(name)); err == nil {
				s.c.Note("node %d has re-created %q", node, name)
				err = s.writeOnce(ctx, site, p, name)
			}
		}
		return err
	})
}

func (s *sitesRun) delete(site *sitesSite, node int, name string) {
	s.c.Note("delete %q on node %d", name, node)
	s.dropAwaits(func(a sitesAwait) bool { return a.name == name })
	s.stuck = !s.must("a site that leads can delete", node, func(ctx context.Context) error {
		if err := s.c.Node(node).DeleteDataStructure(ctx, copycat.NamedID(name)); !errors.Is(err, copycat.ErrUnknownStructure) {
			return err
		}
		return nil
	}) || s.stuck
	site.history.set(name, nil, nil)
	if s.mayReachOther(site) {
		clear(site.other.history.content(name).must)
	}
}

// sitesAddShard grows a store by one shard, up to the limit.
func sitesAddShard(ctx context.Context, store *sharded.Store[[]byte]) error {
	status, err := store.Status(ctx)
	if err != nil {
		return err
	}
	return store.Grow(ctx, min(status.Settled+1, liveMaxShards))
}

// growStore adds a shard, and keys for the next shard to take over.
func (s *sitesRun) growStore(site *sitesSite, node int) {
	s.c.Note("grow the store on node %d", node)
	s.grewApart = s.grewApart || !s.together
	p := s.c.Process(node)
	s.must("a site that leads grows its store", node, func(ctx context.Context) error {
		return liveWithStore(ctx, s.liveRig, p.Node, func(store *sharded.Store[[]byte]) error {
			err := sitesAddShard(ctx, store)
			for i := 0; i < 4 && err == nil; i++ {
				key := s.unique("key")
				_, err = store.Put(ctx, key, nil)
				s.record(site, p, liveStore, key, err)
			}
			return err
		})
	})
}

// growOnce closes begun when the store begins to grow, or has failed to open. The site is about to be lost.
func (s *sitesRun) growOnce(ctx context.Context, p *virtual.Process, begun chan<- struct{}) {
	begin := sync.OnceFunc(func() { close(begun) })
	defer begin()
	ctx, cancel := context.WithTimeout(ctx, livePatience)
	defer cancel()
	_ = liveWithStore(ctx, s.liveRig, p.Node, func(store *sharded.Store[[]byte]) error { // Any outcome is allowed.
		begin()
		return sitesAddShard(ctx, store)
	})
}

// sitesAwait is a call of AwaitStandby that has failed. Its program keeps the handle open, and will repeat the call.
type sitesAwait struct {
	p         *virtual.Process
	name, key string
	m         *kv.Map[[]byte]
}

// dropAwaits gives calls up. Once a node has opened a structure again, AwaitStandby speaks of the new incarnation.
func (s *sitesRun) dropAwaits(selected func(sitesAwait) bool) (dropped []sitesAwait) {
	s.calls.Lock()
	s.awaits = slices.DeleteFunc(s.awaits, func(a sitesAwait) bool {
		if selected(a) {
			dropped = append(dropped, a)
		}
		return selected(a)
	})
	s.calls.Unlock()
	for _, a := range dropped {
		s.close(a.m)
	}
	return dropped
}

func (s *sitesRun) writeAndAwait(site *sitesSite, node int, name string) {
	if !s.write(site, node, name) {
		return
	}
	if s.together {
		s.confirm(site, node, name)
		return
	}
	a := sitesAwait{p: s.c.Process(node), name: name, key: s.unique("key")}
	if !s.must("a site that leads takes writes", node, func(ctx context.Context) (err error) {
		a.m, err = kv.Open[[]byte](ctx, a.p.Node, name)
		return err
	}) {
		return
	}
	err := s.once(livePatience, func(ctx context.Context) error {
		_, err := a.m.Put(ctx, a.key, nil)
		return err
	})
	if s.record(site, a.p, name, a.key, err); err != nil {
		s.close(a.m)
		return
	}
	s.c.Note("node %d has put %s into %q, and awaits the standby in vain", node, a.key, name)
	if s.once(2*time.Second, a.call) == nil {
		s.violated("AwaitStandby needs the other site", "it has confirmed %s on node %d", a.key, node)
	}
	s.awaits = append(s.awaits, a)
}

func (a sitesAwait) call(ctx context.Context) error {
	return copycat.AwaitStandby(ctx, a.p.Node, copycat.NamedID(a.name))
}

// confirm calls AwaitStandby while the sites are together.
func (s *sitesRun) confirm(primary *sitesSite, node int, name string) {
	if s.must("AwaitStandby returns", node, sitesAwait{p: s.c.Process(node), name: name}.call) {
		s.c.Note("the standby has confirmed %q", name)
		content := primary.history.content(name)
		primary.other.history.set(name, content.must, content.may)
	}
}

// sitesHold is a lock that a program keeps until its site takes that lock again.
type sitesHold struct {
	site   *sitesSite // whose history granted it
	p      *virtual.Process
	name   string
	handle *lock.Lock
	hold   *lock.Hold
}

func (h sitesHold) valid() bool { return h.p.Up() && h.hold.Err() == nil }

// release closes the handles that hold a lock in a site's history.
func (s *sitesRun) release(site *sitesSite, name string) {
	s.holds = slices.DeleteFunc(s.holds, func(h sitesHold) bool {
		over := h.name == name && (h.site == site || s.together)
		if over {
			s.close(h.handle)
		}
		return over
	})
}

func (s *sitesRun) lock(site *sitesSite, node int, name string) {
	s.release(site, name)
	s.mustWithin(2*livePatience, "a site that leads grants a free lock", node, func(ctx context.Context) error {
		return s.lockOnce(ctx, site, s.c.Process(node), name)
	})
}

// lockOnce takes a lock in the history of the given site, and keeps it.
func (s *sitesRun) lockOnce(ctx context.Context, site *sitesSite, p *virtual.Process, name string) (err error) {
	h := sitesHold{site: site, p: p, name: name}
	if h.handle, err = lock.Open(ctx, p.Node, name); err != nil {
		return err
	}
	if h.hold, err = h.handle.Lock(ctx); err != nil {
		s.close(h.handle)
		return err
	}
	token := h.hold.Token()
	s.c.Note("node %d holds %q with the token %d", p.Index, name, token)
	s.calls.Lock()
	defer s.calls.Unlock()
	for _, other := range s.holds {
		excused := s.split && other.site != site
		if other.name == name && other.valid() && h.valid() && !excused {
			s.violated("a lock has one holder", "nodes %d and %d hold %q, with the tokens %d and %d", other.p.Index, p.Index, name, other.hold.Token(), token)
		}
	}
	if floor := site.history.tokens[name]; token <= floor {
		s.violated("tokens rise", "node %d got %d for %q, after %d", p.Index, token, name, floor)
	}
	site.history.tokens[name] = max(site.history.tokens[name], token)
	s.issued[name] = max(s.issued[name], token)
	s.holds = append(s.holds, h)
	return nil
}

// rush has the programs of both sites open old and new names at the moment that the losing site returns. Their calls
// may fail, and are repeated. Whatever succeeds belongs to the winner's history.
func (s *sitesRun) rush(winner *sitesSite) {
	s.c.Note("programs in both sites open names at once")
	var programs sync.WaitGroup
	attempt := func(f func(context.Context) error) {
		programs.Go(func() { _ = s.retry(15*time.Second, f) }) // The model records the outcome.
	}
	fresh := s.unique("map")
	for _, site := range []*sitesSite{winner, winner.other} {
		p := s.c.Process(virtual.Pick(s.r, site.nodes...))
		for _, name := range append(slices.Clone(sitesMaps), fresh) {
			attempt(func(ctx context.Context) error { return s.writeOnce(ctx, winner, p, name) })
		}
		for _, name := range s.locks {
			attempt(func(ctx context.Context) error { return s.lockOnce(ctx, winner, p, name) })
		}
	}
	programs.Wait()
	for _, name := range s.locks {
		s.release(winner, name)
	}
}
