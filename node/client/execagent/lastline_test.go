package execagent

import (
	"slices"
	"strings"
	"testing"
)

func TestLastLineIsTheResult(t *testing.T) {
	long := strings.Repeat("x", MaxResultBytes)
	for _, c := range []struct {
		out, result, log string
		over             bool
	}{
		{},
		{out: "a\nb\n{}\n\n \r\n", result: "{}", log: "a\nb\n"},
		{out: "a\n\nb", result: "b", log: "a\n"},
		{out: long + "y\n" + long + "\nok\n", result: "ok", log: long + "\n" + long + "\n"},
		{out: "a\n" + long + "y\n", result: long, log: "a\n", over: true},
	} {
		for _, size := range []int{3, 32 << 10} {
			var log strings.Builder
			w := newLastLine(&log)
			for piece := range slices.Chunk([]byte(c.out), size) {
				if _, err := w.Write(piece); err != nil {
					t.Fatal(err)
				}
			}
			if got := w.result(); got.buf.String() != c.result || got.over != c.over || log.String() != c.log {
				t.Errorf("%.20q in writes of %d: result %.20q, over %t, log %.20q", c.out, size, got.buf.String(), got.over, log.String())
			}
		}
	}
}
