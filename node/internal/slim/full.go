//go:build !quorate_slim

package slim

// Build reports whether this is a slim build.
const Build = false
