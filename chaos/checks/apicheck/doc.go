// Package apicheck compares the working tree with the release commits
// themselves, so that editing a golden list cannot hide an incompatible change.
// It covers the Go API, the golden lists, and the Python and TypeScript SDKs.
// Run it with `make apidiff`.
//
// It is a separate module because apidiff needs a newer golang.org/x/exp than
// the one linked into quorate.
package apicheck
