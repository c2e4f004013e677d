package proxy

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quorate/quorate/node/internal/problem"
)

// A body is kept in memory only within the limits, reads back unchanged, and leaves nothing behind.
func TestSpool(t *testing.T) {
	var pool spools
	fs := vfs.NewMem()
	pool.init(fs, "", 16<<20) // 1 MiB for spools
	for size, inMemory := range map[int]bool{0: true, 100: true, 500 << 10: true, 1<<20 + 1: false, maxSpoolInMemory + 1: false} {
		body := bytes.Repeat([]byte("prompt."), size/7+1)[:size]
		for _, length := range []int64{int64(size), -1} {
			s := &spool{of: &pool}
			if err := s.fill(struct{ io.Reader }{bytes.NewReader(body)}, length); err != nil || (s.file == nil) != inMemory {
				t.Fatalf("%d bytes: in memory %v, %v", size, s.file == nil, err)
			}
			if got, err := io.ReadAll(s.reader()); err != nil || !bytes.Equal(got, body) {
				t.Errorf("%d bytes: read %d, %v", size, len(got), err)
			}
			if stored, _ := io.ReadAll(io.NewSectionReader(s, 0, 100)); bytes.Contains(stored, []byte("prompt")) {
				t.Error("the file is not encrypted")
			}
			if names, _ := fs.List(""); len(names) > 0 {
				t.Errorf("a kill would leave %v", names)
			}
			if s.close(); pool.memory.Load() != 1<<20 || pool.disk.Load() != maxSpoolsDisk {
				t.Errorf("%d bytes: %d of memory and %d of disk are available afterwards", size, pool.memory.Load(), pool.disk.Load())
			}
		}
	}
	pool.disk.Store(1 << 20)
	s := &spool{of: &pool}
	defer s.close()
	if err := s.fill(strings.NewReader(strings.Repeat("x", 2<<20)), 2<<20); err == nil || problem.From(err).Code != "call_not_buffered" {
		t.Errorf("above the disk limit: %v", err)
	}
}
