// Package workertest tests the shipped workers against real nodes: the Go worker in virtual time,
// and the Python and TypeScript workers as processes. The tests assert on the requests that an
// effect's target received. The package contains only tests.
package workertest
