package hostmemory

import (
	"math"
	"testing"
	"testing/fstest"
)

func TestCgroupLimit(t *testing.T) {
	for name, c := range map[string]struct {
		groups string
		files  map[string]string
		want   int64
	}{
		"none":         {"", nil, math.MaxInt64},
		"unlimited":    {"0::/a\n", map[string]string{"a/memory.max": "max\n"}, math.MaxInt64},
		"container":    {"0::/\n", map[string]string{"memory.max": "500\n"}, 500},
		"ancestor":     {"0::/a/b\n", map[string]string{"a/b/memory.max": "900\n", "a/memory.high": "700\n", "c/memory.max": "1\n"}, 700},
		"v1 container": {"5:cpu:/docker/x\n4:memory:/docker/x\n", map[string]string{"memory/memory.limit_in_bytes": "300\n"}, 300},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(c.groups)}}
		for file, text := range c.files {
			root["sys/fs/cgroup/"+file] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := cgroupLimit(root); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
