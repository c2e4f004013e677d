package hostcheck

import (
	"math"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/node/api"
)

// Detect detects this machine's resources. Values that cannot be read are left zero.
func Detect() api.BlueprintSystem {
	s := api.BlueprintSystem{OS: "linux"}
	const giga = 1 << 30
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) == nil {
		s.RAM = math.Round(float64(info.Totalram) * float64(info.Unit) / giga)
	}
	var disk unix.Statfs_t
	if unix.Statfs(".", &disk) == nil {
		s.Disk = math.Floor(float64(disk.Bavail) * float64(disk.Bsize) / giga)
	}
	s.GPU = gpuIn("/sys/class/drm")
	return s
}

// gpuIn returns the vendor of the first recognized GPU in a sysfs DRM directory.
func gpuIn(dir string) string {
	cards, _ := filepath.Glob(filepath.Join(dir, "card*", "device", "vendor"))
	for _, card := range cards {
		b, err := os.ReadFile(card)
		if err != nil {
			continue
		}
		if maker := map[string]string{"0x10de": "nvidia", "0x1002": "amd", "0x8086": "intel"}[strings.TrimSpace(string(b))]; maker != "" {
			return maker
		}
	}
	return ""
}
