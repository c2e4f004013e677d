package lease

import (
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
)

func TestRevokedLeasesAreBoundedInTimeAndNumber(t *testing.T) {
	var now time.Time
	h := NewHoldings(func() time.Time { return now })
	for i := range maxRevoked {
		h.Add(ledger.TaskID{byte(i), byte(i >> 8), 1}, "short", "", 1, 1000, 0)
	}
	h.DropAgent("short")
	h.Add(ledger.TaskID{1}, "long", "", 1, time.Hour.Milliseconds(), 0)
	h.DropAgent("long")
	for _, step := range []struct {
		after time.Duration
		want  int
	}{{MinRevokedFor - 1, maxRevoked}, {MinRevokedFor, 1}, {time.Hour, 0}} {
		now = time.Time{}.Add(step.after)
		if got := len(h.RevokedFrom(func(string) bool { return true })); got != step.want {
			t.Errorf("after %v: got %d revoked leases, want %d", step.after, got, step.want)
		}
	}
}
