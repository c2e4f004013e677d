// Package testseed gives the tests of this module their random seed. It is not internal, because the tests of
// every top-level package use it.
//
// `make test` uses the seed 0, so that a randomized test checks the same cases in every run. `make stress` draws a
// new seed for each process, and prints the seed of each failure.
package testseed
