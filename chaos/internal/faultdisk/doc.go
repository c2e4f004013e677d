// Package faultdisk injects storage faults underneath an unmodified program.
//
// SIGKILL leaves the page cache intact, so it cannot reveal a missing fsync. A [Volume] is a file system of its
// own, which can lose its unsynced writes as in a power cut. [Pick], [FlipBit] and [Truncate] damage stored files.
package faultdisk
