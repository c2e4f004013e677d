// Package sorting sorts slices outside hot paths.
//
// The compiler copies slices.SortFunc, about 20 KB, for each element type. These functions share one
// implementation, and are somewhat slower.
package sorting
