// Stress repeats tests to find those that fail only sometimes. `make stress` runs it.
//
// A test that fails once in a hundred runs passes ten runs of the suite, but a suite with ten such tests often
// fails. Stress therefore runs each test on its own, until it reaches a number of runs or a time limit. It does
// not guess which tests are concurrent or randomized: map order alone makes any test random.
//
// The runs of a test are divided among processes. Each process gets a new seed (see package testseed) and the
// next of several GOMAXPROCS values, and ends at its first failure. A panic or a hang thus counts as one failure,
// and affects no other test. The report has each failing test's rate, log and replay command.
//
// # Options of make stress
//
// Each test repeats with new seeds until it reaches RUNS (default 300) or TIME (default 10s). JOBS tests run at
// once, by default two per core. The report gives each failure's rate, its replay command and its log in
// bin/stress.
package main
