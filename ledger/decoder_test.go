package ledger

import (
	"bytes"
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
)

// TestDecoder checks that Decoder accepts the same input as DecodeCommand and does not modify
// earlier results.
func TestDecoder(t *testing.T) {
	var d Decoder
	type made struct {
		c    Command
		want []byte
	}
	var all []made
	for range privateConstant("task", "decoderBatch") + 1 {
		for _, c := range fullCommands() {
			b := c.Append(nil)
			got, err := d.Command(b)
			if err != nil {
				t.Fatalf("%T: %v", c, err)
			}
			all = append(all, made{got, b})
		}
	}
	for _, m := range all {
		if b := m.c.Append(nil); !bytes.Equal(b, m.want) || m.c.CommandKind() != wire.Kind(m.want[1]) {
			t.Fatalf("%T: %x, want %x", m.c, b, m.want)
		}
	}
	for _, c := range fullCommands() {
		b := c.Append(nil)
		for i := range b {
			for _, bad := range [][]byte{b[:i], append(b[:i:i], append([]byte{b[i] ^ 0x81}, b[i+1:]...)...), append(b[:len(b):len(b)], 0)} {
				_, err := d.Command(bad)
				if _, want := DecodeCommand(bad); (err == nil) != (want == nil) {
					t.Fatalf("%T, %x: %v, want %v", c, bad, err, want)
				}
			}
		}
	}
}
