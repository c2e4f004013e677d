//go:build !linux && !darwin

package hostmemory

func physical() int64 { return 0 }
