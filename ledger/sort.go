package ledger

import "sort"

// sortStable is like slices.SortStableFunc, for cold paths. All element types share its code, whereas the compiler copies
// about 20 KB of package slices for each.
func sortStable[E any](s []E, compare func(a, b E) int) {
	sort.SliceStable(s, func(i, j int) bool { return compare(s[i], s[j]) < 0 })
}
