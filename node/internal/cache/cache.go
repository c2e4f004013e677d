package cache

// MaxEntries is the size of a full cache.
const MaxEntries = 4096

// Put sets an entry of a cache, which it empties when it is full.
func Put[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	if m == nil {
		m = map[K]V{}
	} else if len(m) >= MaxEntries {
		clear(m)
	}
	m[key] = value
	return m
}
