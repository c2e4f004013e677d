//go:build !linux

package proc

// sweep does nothing, because this platform has no /proc.
func sweep(int, func(variable string) bool) error { return nil }
