package lists

import (
	"slices"
	"sort"
)

// SortStable is like slices.SortStableFunc, for cold paths. All element types share its code, whereas the compiler copies
// about 20 KB of package slices for each.
func SortStable[E any](s []E, compare func(a, b E) int) {
	sort.SliceStable(s, func(i, j int) bool { return compare(s[i], s[j]) < 0 })
}

// Union returns list with the names that it lacks. It does not modify list.
func Union(list []string, names ...string) []string {
	for _, name := range names {
		if name != "" && !slices.Contains(list, name) {
			list = append(slices.Clip(list), name)
		}
	}
	return list
}
