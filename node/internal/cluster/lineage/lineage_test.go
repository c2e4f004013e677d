package lineage

import (
	"encoding/json"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
)

func TestFirstTerm(t *testing.T) {
	taken := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	// Restore a backup, then a backup of the result, then the first backup again.
	a, _ := FirstTerm(7, taken, taken)
	b, _ := FirstTerm(a+2, taken, taken.Add(Headroom))
	c, ordered := FirstTerm(7, taken, taken.Add(2*Headroom))
	if !ordered || b <= a+2 || c <= b+2 {
		t.Errorf("terms %d, %d, %d", a, b, c)
	}
	for _, wrong := range []time.Time{{}, time.Unix(0, 0), taken.Add(-time.Hour), taken.AddDate(200, 0, 0)} {
		if term, ordered := FirstTerm(a, taken, wrong); ordered || term < a+fallbackGap || term<<ledger.EpochTermShift >= 1<<53 {
			t.Errorf("clock at %v: term %d, ordered %t", wrong, term, ordered)
		}
	}
}

func TestHistoryIsBounded(t *testing.T) {
	const base = math.MaxInt64
	var h History
	for i := range uint64(MaxRestores + 3) {
		before := h.Suffix(1, base+i)
		put, err := h.Extend([16]byte{byte(i)}, slices.Repeat([]uint64{base + i}, 65))
		if err != nil || len(put.Text) > ledger.MaxDocumentBytes || json.Unmarshal(put.Text, &h) != nil {
			t.Fatalf("restore %d: %d bytes, %v", i, len(put.Text), err)
		}
		if h.Suffix(1, base) != "" || h.Suffix(1, base+i) != before || h.Suffix(1, base+i+1) == before {
			t.Errorf("restore %d changed an old ID or reused a suffix", i)
		}
	}
	if len(h) != MaxRestores {
		t.Errorf("%d entries", len(h))
	}
}
