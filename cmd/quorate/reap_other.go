//go:build !linux

package main

// reapOrphans does nothing. It is needed only for PID 1 in a Linux container.
func reapOrphans() (stop func()) { return func() {} }
