//go:build !linux

package main

import (
	"runtime"

	"github.com/quorate/quorate/node/api"
)

// thisHost returns only the operating system. The other values must be set with flags.
func thisHost() api.BlueprintSystem {
	if runtime.GOOS == "darwin" {
		return api.BlueprintSystem{OS: "macos"}
	}
	return api.BlueprintSystem{OS: runtime.GOOS}
}
