package kv

// Span selects the keys from Start up to but excluding End. An empty End means no upper bound, so the
// zero Span selects all keys.
type Span struct{ Start, End string }

// Key selects one key.
func Key(key string) Span { return Span{key, key + "\x00"} }

// Prefix selects the keys that start with prefix.
func Prefix(prefix string) Span {
	end := []byte(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i]++; end[i] != 0 {
			return Span{prefix, string(end[:i+1])}
		}
	}
	return Span{Start: prefix}
}
