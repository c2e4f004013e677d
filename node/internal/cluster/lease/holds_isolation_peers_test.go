package lease

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
)

func TestIsolationReportIsLimited(t *testing.T) {
	h := NewHoldings(time.Now)
	for i := range uint32(maxSharedLeases + 1) {
		var id ledger.TaskID
		binary.BigEndian.PutUint32(id[12:], i+1)
		h.addLocked(id, "w", "run:job", 1, 60_000, 1)
	}
	if got := len(h.ReportIsolation(IsolationQuery{Agent: "w", Takeover: true}, 2).Held); got != maxSharedLeases {
		t.Errorf("the report has %d leases, want %d", got, maxSharedLeases)
	}
}
