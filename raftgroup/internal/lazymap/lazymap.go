package lazymap

// Put is m[k] = v for a map that is made with its first entry: thousands of
// groups have leaders here, and most of their maps stay empty for good.
func Put[M ~map[K]V, K comparable, V any](m *M, k K, v V) {
	if *m == nil {
		*m = make(M)
	}
	(*m)[k] = v
}
