package shard

import (
	"encoding/base32"
	"testing"

	"github.com/quorate/quorate/ledger/internal/wire"
)

func TestTaskIDs(t *testing.T) {
	id := NewTaskID(0xfffe, 1<<48-1, 1)
	if id.Shard() != 0xfffe || id.Millis() != 1<<48-1 || id.IsZero() || NewTaskID(0, 0, 0) != (TaskID{}) {
		t.Error("the ID's fields do not round-trip")
	}
	s := id.String()
	if len(s) != 27 || s[0] != 't' {
		t.Errorf("%q", s)
	}
	if got, err := ParseTaskID(s); got != id || err != nil {
		t.Errorf("%v, %v", got, err)
	}
	for _, bad := range []string{"", "t", s[:26], s + "0", "x" + s[1:], "T" + s[1:], s[:26] + "1", s[:26] + "w", s[:5] + "\n" + s[6:], s[:5] + "A" + s[6:]} {
		if got, err := ParseTaskID(bad); err == nil || got != (TaskID{}) {
			t.Errorf("%q: %v", bad, got)
		}
	}
	b, err := id.MarshalText()
	var again TaskID
	if err != nil || again.UnmarshalText(b) != nil || again != id {
		t.Errorf("%s: %v", b, err)
	}
	if NewTaskID(1, 5, 9).Compare(NewTaskID(1, 6, 0)) >= 0 || NewTaskID(2, 0, 0).Compare(NewTaskID(1, 1<<47, 0)) <= 0 {
		t.Error("order")
	}
}

// TestIDText checks that every ID is formatted as base32hex.
func TestIDText(t *testing.T) {
	text := base32.NewEncoding(wire.IDDigits).WithPadding(base32.NoPadding)
	for i := range 128 {
		id := NewTaskID(1<<16-1, 0, 0x123456789abcdef)
		id[i/8] ^= 1 << (i % 8)
		if s := "t" + text.EncodeToString(id[:]); id.String() != s {
			t.Errorf("%s, want %s", id, s)
		} else if got, err := ParseTaskID(s); got != id || err != nil {
			t.Errorf("%s is read as %s, %v", s, got, err)
		}
	}
}
