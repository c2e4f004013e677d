package ledger

import (
	"errors"
	"testing"

	"github.com/quorate/quorate/ledger/internal/ledgertest"
	"github.com/quorate/quorate/ledger/internal/wire"
)

// TestControlRestoreDetectsCorruption is TestRestoreDetectsCorruption for the control shard.
func TestControlRestoreDetectsCorruption(t *testing.T) {
	cold := ledgertest.NewMemCold()
	c := NewControl(cold, func([]byte) {})
	for _, x := range fullCommands()[9:13] {
		c.Apply(At{Index: 1}, x.Append(nil), nil)
	}
	c.Apply(At{}, (&NodeRemove{RaftID: 2}).Append(nil), nil)
	puts, deletes, meta := c.Freeze()
	cold.Write(puts, deletes)
	if err := c.Restore(meta); err != nil || len(cold.Rows) != 4 {
		t.Fatalf("%v, %d rows", err, len(cold.Rows))
	}
	for i := range meta {
		if c.Restore(meta[:i]) == nil {
			t.Errorf("metadata truncated to %d bytes was accepted", i)
		}
	}
	for key, value := range cold.Rows {
		for i := range value {
			cold.Rows[key] = value[:i]
			if err := c.Restore(meta); !errors.Is(err, ErrMalformed) {
				t.Errorf("row %q truncated to %d bytes: %v", key, i, err)
			}
		}
		cold.Rows[key] = value
	}
	cold.Write([]KV{{[]byte("z"), []byte{wire.RowVersion}}}, nil)
	if err := c.Restore(meta); !errors.Is(err, ErrMalformed) {
		t.Errorf("an unknown row: %v", err)
	}
	if len(c.Nodes())+len(c.Agents()) != 0 || c.Head() != NewChain(ControlShard) {
		t.Error("a failed Restore left state behind")
	}
	cold.Write([]KV{{[]byte("az"), cold.Rows["aw1"]}}, [][]byte{[]byte("z")})
	if err := c.Restore(meta); !errors.Is(err, ErrMalformed) {
		t.Errorf("a row stored under the wrong key: %v", err)
	}
}
