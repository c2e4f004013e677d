package hostmemory

import (
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"
	"sync"
)

// Limit returns the least of the host's memory, the limits of the process's cgroups and half of its address space.
// It returns 0 if the host's memory is unknown.
var Limit = sync.OnceValue(func() int64 { return min(physical(), cgroupLimit(os.DirFS("/")), math.MaxInt) })

// cgroupLimit returns the lowest limit of the process's cgroup and its ancestors. A container may see its own cgroup
// only at the root of the hierarchy.
func cgroupLimit(root fs.FS) int64 {
	limit := int64(math.MaxInt64)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // only Linux has it
	for line := range strings.Lines(string(groups)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		files := []string{"memory.max", "memory.high"}
		if controllers != "" { // cgroup v1; only the memory controller has the file
			files = []string{"memory.limit_in_bytes"}
		}
		for dir, previous := path.Clean("/"+group), ""; dir != previous; dir, previous = path.Dir(dir), dir {
			for _, file := range files {
				text, _ := fs.ReadFile(root, path.Join("sys/fs/cgroup", controllers, dir, file)) // missing or "max": no limit
				if n, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && n > 0 {
					limit = min(limit, n)
				}
			}
		}
	}
	return limit
}
