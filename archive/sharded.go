package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
)

// A growing store moves keys to its newest shard: the destination takes them, and then the source drops them. A round
// that has the source's drop must therefore have the destination's part too, or a restore would lack those keys.
// Parallel reads do not ensure that. So afterwards the round reads the store's map, and then, in order, the shards
// that may have received keys. If any of that fails, the whole store stays at its previous round.

// shardedStore is what a writer knows of a store's map.
type shardedStore struct {
	group   id.Group
	summary shardset.Map
	scanned uint64 // the map's commits, plus one, when the summary was taken; zero if there is none
	// filled is the number of shards that receive no more keys, and of which the archive has all that they received.
	filled uint32
}

// alignStores returns the structures that must stay at their previous round.
func (c *collector) alignStores() map[id.Structure]bool {
	members := map[id.Structure][]id.Structure{} // by store
	prefixes := map[id.Structure]string{}
	note := func(s id.Structure, l catalog.Label) {
		if parent := shardset.Label(l.Name, l.Kind).Parent; !parent.IsZero() && c.tracks[parent] != nil {
			members[parent], prefixes[parent] = append(members[parent], s), l.Name[:max(strings.LastIndex(l.Name, "/shard/"), 0)]
		} else if l.Kind == "sharded" && c.tracks[s] != nil {
			members[s], prefixes[s] = append(members[s], s), cmp.Or(prefixes[s], l.Name)
		}
	}
	for s, t := range c.tracks {
		note(s, t.record.Label)
	}
	for s, one := range c.state.Structures {
		if c.tracks[s] == nil {
			note(s, catalog.Label{Name: one.Name, Kind: one.Kind})
		}
	}
	maps.DeleteFunc(c.stores, func(s id.Structure, known *shardedStore) bool {
		return members[s] == nil || c.tracks[s].group != known.group
	})
	held := map[id.Structure]bool{}
	for store, known := range members {
		m := c.tracks[store]
		if c.stores[store] == nil {
			c.stores[store] = &shardedStore{group: m.group}
		} else if !c.hasChanged(store) && !slices.ContainsFunc(known, c.hasChanged) {
			continue
		}
		err := c.align(m, c.stores[store], prefixes[store])
		if err == nil {
			continue
		}
		m.err, held[store] = fmt.Errorf("sharded store: %w", err), true
		for _, s := range append(shardset.ShardIDs(prefixes[store]), known...) {
			held[s] = true
		}
	}
	return held
}

// hasChanged reports whether the round has news of a structure, or an earlier one has left it behind.
func (c *collector) hasChanged(s id.Structure) bool {
	t := c.tracks[s]
	if t == nil {
		return true
	}
	old := c.archived(t)
	return old == nil || old.Stale != 0 && t.current || t.next != nil && (t.next.Base != nil || len(t.next.Log) > 0)
}

func (c *collector) align(m *track, s *shardedStore, prefix string) error {
	if err := c.readMap(m, s); err != nil {
		return err
	}
	settled := s.summary.Settled
	prefix = cmp.Or(s.summary.Name, prefix)
	for i, readAny := uint32(0), false; ; i++ {
		if i >= s.summary.Listed() && readAny { // the last shard may have become a source meanwhile
			if err := c.readMap(m, s); err != nil {
				return err
			}
		}
		if i >= s.summary.Listed() {
			break
		}
		receives := i >= max(s.filled, s.summary.Initial)
		t, err := c.shard(shardset.ShardID(prefix, i))
		switch {
		case err != nil:
			return err
		case t == nil && i >= s.summary.Settled: // it is not created yet, so nothing has moved there
			s.filled = settled
			return nil
		case t == nil:
			return fmt.Errorf("shard %d does not exist", i)
		case receives || !c.hasBase(t):
			readAny = true
			if err := c.reread(t); err != nil {
				return fmt.Errorf("shard %d: %w", i, err)
			}
		}
	}
	s.filled = settled
	return nil
}

func (c *collector) hasBase(t *track) bool {
	s := c.archived(t)
	return s != nil && s.Base != nil || t.next != nil && t.next.Base != nil
}

// reread reads a group now, whatever the round has read of it before.
func (c *collector) reread(t *track) error {
	patience := time.Now().Add(baseWait)
	if t.upload != nil && t.upload.began.Before(c.start) { // it is large, and earlier rounds have waited for it
		patience = c.start
	}
	c.advance(t, patience, true)
	if !t.current {
		return cmp.Or(t.err, errors.New("it has no base yet"))
	}
	return nil
}

func (c *collector) readMap(m *track, s *shardedStore) error {
	if err := c.reread(m); err != nil || s.scanned == m.next.Head.Commits+1 {
		return err
	}
	ctx, cancel := context.WithTimeout(c.ctx, firstTimeout)
	defer cancel()
	g, err := c.node.Groups().Scan(ctx, m.record, shardset.DepthMap)
	if err == nil {
		s.summary, s.scanned = g.Map, m.next.Head.Commits+1
	}
	return err
}

// shard returns a shard's track, also if the shard is newer than the round's listing, or nil if it does not exist.
func (c *collector) shard(s id.Structure) (*track, error) {
	if t := c.tracks[s]; t != nil {
		return t, nil
	}
	if err := c.listing.refresh(c.ctx, c.archiver, c.survey); err != nil {
		return nil, err
	}
	r, exists := c.listing.living(c.survey)[s]
	if !exists {
		return nil, nil
	}
	t := c.track(r)
	c.prepare(t)
	return t, nil
}
