package bench

import (
	"os"
	"path/filepath"
	"runtime/pprof"
	"strconv"

	"github.com/pkg/profile"
)

// StartProfile starts a CPU profile of this process in a per-process subdirectory of dir. The returned
// function finishes that profile and writes an allocation profile. If dir is empty, nothing is profiled.
func StartProfile(dir string) (stop func()) {
	if dir == "" {
		return func() {}
	}
	dir = filepath.Join(dir, strconv.Itoa(os.Getpid()))
	p := profile.Start(profile.CPUProfile, profile.NoShutdownHook, profile.Quiet, profile.ProfilePath(dir))
	return func() {
		p.Stop()
		if f, err := os.Create(filepath.Join(dir, "mem.pprof")); err == nil {
			_ = pprof.Lookup("allocs").WriteTo(f, 0) // best effort
			_ = f.Close()
		}
	}
}
