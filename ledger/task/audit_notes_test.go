package task

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

func TestOldNotesMoveIntoTheAuditLog(t *testing.T) {
	p := newPayloadShard(t, shard.Format3)
	c := largeSubmit(1, []byte(`{}`), nil)
	p.must(c)
	for range MaxNotes + 2 {
		p.must(&Cancel{ID: c.ID, By: "operator", Reason: "not today"})
		p.must(&Retry{ID: c.ID, By: "operator"})
	}
	p.must(&Cancel{ID: c.ID, By: "operator"})
	p.checkpoint()
	expect := func(number uint64, text string, old bool) {
		t.Helper()
		n, moved, err := p.s.FindNote(number)
		if err != nil || moved != old || (n == nil) != (text == "") || n != nil && n.Text != text {
			t.Errorf("note %d is %+v, moved %t: %v", number, n, moved, err)
		}
	}
	expect(2, "", true)
	expect(3, "not today", false)
	if got, want := p.s.Head().Seq, uint64(2+1+2*(MaxNotes+2)+1+2); got != want {
		t.Errorf("there are %d records, want %d with two for the moved notes", got, want)
	}
	p.must(&Erase{ID: c.ID})
	p.checkpoint()
	expect(3, "", false)
	for key, row := range p.cold.Rows {
		if strings.Contains(string(row), "not today") || key[0] == prefixLastNote {
			t.Fatalf("row %x is left", key)
		}
	}
}
