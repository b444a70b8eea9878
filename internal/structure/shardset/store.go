package shardset

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
)

// Store is a shard map with those of its shards that were found.
type Store struct {
	*Group
	// Name is Map.Name, or else the name that the caller supplied, if any.
	Name   string
	Shards [MaxShards]*Group
	// Ambiguous means that Shards is empty, because those of several stores cannot be told apart.
	Ambiguous bool

	accounted bool // although it is ambiguous, there are enough shards for all these stores
}

// NewStore returns the store of a shard map, without shards. names may include its name.
func NewStore(m *Group, names []string) *Store {
	return &Store{Group: m, Name: cmp.Or(m.Map.Name, NameOf(m.ID, names))}
}

// Resolve returns a store for each shard map among groups, which were scanned with DepthAll.
func Resolve(groups []*Group, names []string) []*Store {
	unclaimed := map[id.Structure]*Group{}
	for _, g := range groups {
		unclaimed[g.ID] = g
	}
	var stores, unnamed []*Store
	for _, g := range groups {
		if g.Kind != KindMap {
			continue
		}
		s := NewStore(g, names)
		if stores = append(stores, s); s.Name != "" {
			for i, shard := range ShardIDs(s.Name) {
				if g := unclaimed[shard]; g != nil && (g.Kind == KindShard || g.Kind == KindEmpty) {
					s.Shards[i] = g
					delete(unclaimed, shard)
				}
			}
		} else if g.Map.Initial > 0 {
			unnamed = append(unnamed, s)
		}
	}
	eliminate(unnamed, slices.DeleteFunc(slices.Clone(groups), func(g *Group) bool { return g.Kind != KindShard || g.Info.Encrypted || unclaimed[g.ID] == nil }))
	return stores
}

// eliminate gives shards to the stores without a name, where only one assignment is possible.
func eliminate(stores []*Store, shards []*Group) {
	if len(stores) == 1 && len(shards) <= int(stores[0].Map.Listed()) {
		stores[0].place(shards)
		return
	}
	// While no keys move, each shard knows how many shards its store has.
	growing := slices.ContainsFunc(stores, func(s *Store) bool { return s.Map.Target > s.Map.Settled })
	for _, s := range stores {
		n := s.Map.Settled
		rivals := slices.DeleteFunc(slices.Clone(stores), func(r *Store) bool { return r.Map.Settled != n })
		fitting := slices.DeleteFunc(slices.Clone(shards), func(g *Group) bool {
			return g.shard.reach() != n || !g.shard.filled(g.shard.added)
		})
		accounted := len(fitting) >= len(rivals)*int(n) && s.Map.Target == n
		if len(rivals) > 1 {
			fitting = createdAfter(s, rivals, fitting)
		}
		if s.Ambiguous = growing || len(rivals) > 1 && fitting == nil; !s.Ambiguous {
			s.place(fitting)
		}
		s.accounted = accounted
	}
}

// createdAfter returns the shards that were created between s and the next store, if that accounts for
// the shards of all stores. A restore creates groups in the order of their IDs, which proves nothing.
func createdAfter(s *Store, stores []*Store, shards []*Group) (own []*Group) {
	groups, run := slices.Clone(shards), 1+int(s.Map.Settled)
	for _, r := range stores {
		groups = append(groups, r.Group)
	}
	slices.SortFunc(groups, func(a, b *Group) int { return cmp.Compare(a.Birth, b.Birth) })
	if s.Birth == 0 || len(groups) != len(stores)*run || slices.IsSortedFunc(groups, func(a, b *Group) int { return bytes.Compare(a.ID[:], b.ID[:]) }) {
		return nil
	}
	for created := range slices.Chunk(groups, run) {
		if created[0].Kind != KindMap {
			return nil
		}
		if created[0] == s.Group {
			own = created[1:]
		}
	}
	return own
}

// place finds each shard's index. A shard that never had a key can take any free one.
func (s *Store) place(shards []*Group) {
	keyless := func(g *Group) bool { return g.shard.added == 0 && g.shard.point == nil }
	put := func(g *Group, index int) {
		if s.Ambiguous = s.Ambiguous || index < 0 || s.Shards[index] != nil; !s.Ambiguous {
			s.Shards[index] = g
		}
	}
	for _, g := range shards {
		if g.shard.added > 0 {
			put(g, int(g.shard.added))
		} else if !keyless(g) {
			put(g, int(Owner(*g.shard.point, s.Map.Initial)))
		}
	}
	for _, g := range shards {
		if keyless(g) {
			put(g, slices.Index(s.Shards[:s.Map.Initial], nil))
		}
	}
	if s.Ambiguous {
		clear(s.Shards[:])
	}
}

// Needed returns how many shards hold the store's keys, as far as the shards found so far tell.
func (s *Store) Needed() uint32 {
	n := s.Map.Initial
	if s.Map.Encrypted() && !s.Map.inconsistent {
		return s.Map.Settled
	}
	// A shard counts even if the copies before it have given it nothing yet, because a restore prefers its later copy.
	for _, g := range s.Shards {
		if g != nil && !s.Map.inconsistent {
			n = max(n, g.shard.reach())
		}
	}
	return n
}

// Check returns why a restore of the store's groups would lack keys, or nil.
func (s *Store) Check() error {
	if s.Ambiguous && s.accounted {
		return nil
	}
	if s.Ambiguous {
		return s.Wrap(fmt.Errorf("shards are missing or keys were moving: %w", ErrUnknownShards))
	}
	n := s.Needed()
	if i := slices.Index(s.Shards[:n], nil); i >= 0 {
		return s.Wrap(fmt.Errorf("shard %d of %d is missing", i, n))
	}
	if s.Map.inconsistent { // the original refuses the same keys
		return nil
	}
	unfilled := false
	for index := s.Map.Initial; index < max(n, s.Map.Listed()); index++ {
		var to shard
		if g := s.Shards[index]; g != nil {
			to = g.shard
		}
		for source, from := range s.Shards[:index] {
			received := to.received[uint32(source)]
			if from != nil && received < Released(&from.shard.released, index) || unfilled && received > 0 {
				return s.Wrap(fmt.Errorf("keys that moved from shard %d to shard %d are missing", source, index))
			}
		}
		unfilled = unfilled || !to.filled(index)
	}
	return nil
}

// Identified returns ErrUnknownShards for an ambiguous store.
func (s *Store) Identified() error {
	if s.Ambiguous {
		return s.Wrap(ErrUnknownShards)
	}
	return nil
}

// Wrap adds the store to an error.
func (s *Store) Wrap(err error) error {
	if s.Name == "" {
		return fmt.Errorf("sharded store %s: %w", s.ID, err)
	}
	return fmt.Errorf("sharded store %q: %w", s.Name, err)
}
