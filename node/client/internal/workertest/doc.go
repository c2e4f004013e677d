// Package workertest tests the shipped workers against whole nodes: the Go worker in
// virtual time, and the Python and TypeScript workers as processes. The tests judge by
// what the target of an effect saw. The package has no code besides them.
package workertest
