//go:build !linux

package hostcheck

import (
	"runtime"

	"github.com/quorate/quorate/node/api"
)

// Detect returns only the operating system. The other values must be set with flags.
func Detect() api.BlueprintSystem {
	if runtime.GOOS == "darwin" {
		return api.BlueprintSystem{OS: "macos"}
	}
	return api.BlueprintSystem{OS: runtime.GOOS}
}
