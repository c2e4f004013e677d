package directory

import (
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

const testStart = 1_700_000_000_000 // arbitrary Unix time in ms

func TestPauseGrowsWhileSubstitutesSucceed(t *testing.T) {
	now := int64(1000)
	r := newTracker(func() int64 { return now })
	fail := []api.Settlement{{Verdict: api.VerdictFail}}
	r.RecordSettlements("a", slices.Repeat([]api.Settlement{{Verdict: api.VerdictUnknown}, {Verdict: api.VerdictRelease}, {Verdict: api.VerdictFail, NoRetry: true}}, api.RestAfter-1))
	if _, failing := r.RecordLeaseCall("a"); failing {
		t.Fatal("releases or permanent failures were counted")
	}
	r.RecordSettlements("a", fail)
	failTrial := func(completed int64, want time.Duration) {
		t.Helper()
		b, _ := r.Review("a", Substitutes{Covered: []string{"do:it"}, Completed: completed})
		now = b.Until
		r.RecordTrial("a")
		r.RecordSettlements("a", fail)
		if b, _ = r.RecordLeaseCall("a"); b.Until-now != want.Milliseconds() {
			t.Fatalf("pause of %d ms, want %v", b.Until-now, want)
		}
	}
	failTrial(0, firstPause)
	for pause := 2 * firstPause; pause < 4*longestPause; pause *= 2 {
		failTrial(now, min(pause, longestPause))
	}
	if r.RecordSettlements("a", []api.Settlement{{Verdict: api.VerdictComplete}}); len(r.mu.backoffs) != 0 {
		t.Error("a success does not end the backoff")
	}
}
