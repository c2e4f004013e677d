//go:build !linux && !darwin

package process

// On other platforms every process is unknown.

func currentScope() (scope, bool) { return scope{}, false }
func lookup(int) (info, bool)     { return info{}, false }
func missing(int) bool            { return false }
func arguments(int) []string      { return nil }
func directory(int) string        { return "" }
func ownProcesses() []info        { return nil }
