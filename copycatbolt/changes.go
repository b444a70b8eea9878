package copycatbolt

import (
	"cmp"
	"maps"
	"slices"
)

// Changes says what one transaction may have changed in the local file. See [WithChangeHandler].
type Changes struct {
	// All is set instead of Keys if the whole file was replaced, or if the list would take more than 64 MiB.
	All bool
	// Keys lists the keys that were put or deleted, including each key of a bucket that was deleted or moved.
	Keys []Key
}

// Key names a value, a nested bucket or a sequence.
type Key struct {
	// Bucket has the names of the buckets from the top level down. The keys of a bucket share this slice.
	Bucket []string
	// Name is the key in that bucket. It is empty for the bucket's sequence.
	Name string
}

const (
	maxKeySetBytes = 64 << 20
	keyOverhead    = 64
)

// keySet collects changed keys. A nil set ignores them.
type keySet struct {
	keys  map[changedKey]struct{}
	bytes int
	all   bool // it has overflowed, and has no keys
}

type changedKey struct {
	bucket bucketPath
	name   string
}

func (s *keySet) add(bucket bucketPath, key []byte) {
	if s != nil && !s.all {
		s.insert(changedKey{bucket, string(key)})
	}
}

func (s *keySet) insert(key changedKey) {
	if _, has := s.keys[key]; has || s.all {
		return
	}
	if s.bytes += len(key.name) + keyOverhead; s.bytes > maxKeySetBytes {
		*s = keySet{all: true}
		return
	}
	if s.keys == nil {
		s.keys = map[changedKey]struct{}{}
	}
	s.keys[key] = struct{}{}
}

func (s *keySet) addAll(other *keySet) {
	if other.all {
		*s = keySet{all: true}
	}
	for key := range other.keys {
		s.insert(key)
	}
}

func (s *keySet) isEmpty() bool { return s == nil || !s.all && len(s.keys) == 0 }

// sorted lists the name of a bucket before the keys in that bucket.
func (s *keySet) sorted() []changedKey {
	keys := slices.AppendSeq(make([]changedKey, 0, len(s.keys)), maps.Keys(s.keys))
	slices.SortFunc(keys, func(a, b changedKey) int {
		return cmp.Or(cmp.Compare(a.bucket, b.bucket), cmp.Compare(a.name, b.name))
	})
	return keys
}

func (s *keySet) changes() Changes {
	changes := Changes{All: s.all}
	changes.Keys = slices.Grow(changes.Keys, len(s.keys))
	var path bucketPath
	var names []string
	for _, key := range s.sorted() {
		if key.bucket != path {
			path, names = key.bucket, nil
			for name := range path.names() {
				names = append(names, string(name))
			}
		}
		changes.Keys = append(changes.Keys, Key{Bucket: slices.Clip(names), Name: key.name})
	}
	return changes
}
