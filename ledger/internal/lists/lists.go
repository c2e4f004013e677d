package lists

import "slices"

// Union returns list with the names that it lacks. It does not modify list.
func Union(list []string, names ...string) []string {
	for _, name := range names {
		if name != "" && !slices.Contains(list, name) {
			list = append(slices.Clip(list), name)
		}
	}
	return list
}
