//go:build unix

package execagent

import (
	"io"
	"slices"
	"testing"
)

func TestSpillKeepsOutputUpToItsLimit(t *testing.T) {
	const text, limit = "0123456789abcdef", 10
	for length := range len(text) {
		for _, chunk := range []int{1, 3, len(text)} {
			s := &spill{head: &head{limit: 4}, limit: limit}
			for piece := range slices.Chunk([]byte(text[:length]), chunk) {
				if n, err := s.Write(piece); n != len(piece) || err != nil {
					t.Fatalf("wrote %d of %d bytes: %v", n, len(piece), err)
				}
			}
			content, size := s.content()
			got, err := io.ReadAll(io.NewSectionReader(content, 0, size))
			if want := text[:min(length, limit)]; string(got) != want || err != nil {
				t.Errorf("%d bytes in writes of %d: kept %q, error %v; want %q", length, chunk, got, err, want)
			}
			s.close()
		}
	}
}
