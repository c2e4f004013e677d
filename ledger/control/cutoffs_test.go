package control

import (
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/shard"
)

func TestOnlyOldestCutoffIsEvicted(t *testing.T) {
	cold := ledgertest.NewMemCold()
	c, at := NewControl(cold, func([]byte) {}), shard.At{}
	c.Apply(at, (&shard.Format{Version: shard.Format3}).Append(nil), nil)
	put := func(i int, value string) string {
		at.Index++
		o, _ := c.Apply(at, (&CutoffPut{Key: [16]byte{^byte(i), byte(i >> 8)}, Cutoff: value}).Append(nil), nil)
		return o.Detail
	}
	for i := range MaxCutoffs + 1 {
		put(i, "first")
	}
	before := c.Digest()
	puts, deletes, meta := c.Freeze()
	cold.Write(puts, deletes)
	if err := c.Restore(meta); err != nil || c.Digest() != before {
		t.Fatalf("the restored state differs: %v", err)
	}
	if kept, forgotten := put(1, "second"), put(0, "second"); kept != "first" || forgotten != "second" {
		t.Errorf("second oldest: %q, oldest: %q", kept, forgotten)
	}
}
