package agents

import "testing"

func FuzzStart(f *testing.F) {
	f.Add([]byte("0123456789abcdef\x07\x01a"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if q, ok := readStart(b); ok && len(q.Agent) > len(b)-len(q.ID) {
			t.Fatalf("a start of %d bytes became %+v", len(b), q)
		}
	})
}
