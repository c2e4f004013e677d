// Package smoke tests a quorate binary for another architecture under qemu-user. It has only tests;
// `make test-cross` runs them.
//
// "make test-cross" needs the Debian package qemu-user, but neither root nor binfmt_misc. It runs the
// sched and ledger tests and a smoke test, which CI also runs: three emulated nodes complete tasks before
// and after a leader is killed, that node restarts natively on the same data, and the audit logs are
// compared. "make check-platforms" does the type checks.
//
// Emulation on an x86 host does not reproduce the weaker memory ordering of ARM processors. The scheduler
// synchronizes only through sync/atomic, mutexes and channels, which behave the same on every platform,
// and "make race" checks that no access bypasses them.
package smoke
