package ledger

import (
	"bytes"
	"testing"
)

// A stencil must produce the same bytes as the regular encoder.
func TestStencil(t *testing.T) {
	for _, guarantee := range []Guarantee{BestEffort, AtLeastOnce} {
		spec := testSpec()
		spec.Guarantee = guarantee
		x := NewStencil(submitOf(NewTaskID(9, 9, 9), spec))
		for i, input := range []string{"", "{}", `"` + string(bytes.Repeat([]byte("x"), 300)) + `"`, "1"} {
			for _, key := range []string{"", "some key"} {
				id := NewTaskID(1, 2, uint64(i))
				spec.Input, spec.Key = []byte(input), key
				c := submitOf(id, spec)
				c.RequestHash = RequestHash(&c.Spec)
				want, _ := c.Seal(nil)
				got, b := x.Seal([]byte("before"), id, key, []byte(input))
				if !bytes.Equal(got.Bytes(), want.Bytes()) || got.Async() != want.Async() || string(b) != "before"+string(want.Bytes()) {
					t.Errorf("input %q, key %q:\n%x, want\n%x", input, key, got.Bytes(), want.Bytes())
				}
			}
		}
	}
}
