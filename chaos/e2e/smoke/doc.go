// Package smoke tests a quorate binary for another architecture under qemu-user. It has only tests;
// `make test-cross` runs them.
package smoke
