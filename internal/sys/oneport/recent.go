package oneport

// recentEntries is twice the number of nodes that gossip admits.
const recentEntries = 8192

// Recent is a map that keeps at least the recentEntries keys that were used last, and at most twice as many.
// The zero value is empty. It is not safe for concurrent use.
type Recent[K comparable, V any] struct {
	young, old map[K]V
}

// Get returns the value of a key, which counts as a use.
func (r *Recent[K, V]) Get(key K) (V, bool) {
	value, found := r.young[key]
	if !found {
		if value, found = r.old[key]; found {
			r.Put(key, value)
		}
	}
	return value, found
}

// Put sets the value of a key.
func (r *Recent[K, V]) Put(key K, value V) {
	if r.young == nil || len(r.young) >= recentEntries {
		r.young, r.old = make(map[K]V), r.young
	}
	r.young[key] = value
}
