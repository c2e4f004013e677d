package steps

import (
	"testing"
	"time"
)

func TestSameQuestion(t *testing.T) {
	asked := time.Date(2030, 1, 1, 23, 10, 0, 0, time.UTC)
	now := asked.Add(67 * time.Minute)
	for _, c := range []struct {
		old, current string
		same         bool
	}{
		{"See https://x.test/1.pdf?sig=ab12&exp=5.", "See https://x.test/1.pdf?sig=c%2Fd&exp=9.", true},
		{"https://x.test/a?X-Amz-Date=20300101T231000Z&X-Amz-Signature=0f", "https://x.test/a?X-Amz-Date=20300102T001700Z&X-Amz-Signature=e1", true},
		{"https://x.test/a?se=2030-01-02T01%3A00Z&sig=a", "https://x.test/a?se=2030-01-02T02%3A07Z&sig=b", true},
		{"Ship? (attempt 1) [trace_id=a1]", "Ship? (attempt 2) [trace_id=b2]", true},
		{"Ship? It is 23:10:00.", "Ship? It is 00:17:01.", true},
		{"Ship? Reply by 18:25.", "Ship? Reply by 19:32.", true},
		{"Valid until 2030-01-08T23:10:00.5Z", "Valid until 2030-01-09T00:17:00.25Z", true},
		{"Ship? Asked on 2030-01-01.", "Ship? Asked on 2030-01-02.", true},

		{"Pay 5? https://x.test/?sig=a", "Pay 6? https://x.test/?sig=b", false},
		{"https://x.test/1.pdf?sig=a", "https://x.test/2.pdf?sig=b", false},
		{"https://x.test/?sig=a&amount=5", "https://x.test/?sig=b&amount=6", false},
		{"https://x.test/?sig=a", "https://y.test/?sig=a", false},
		{"Cut at https://x.test/v?t=10", "Cut at https://x.test/v?t=20", false},
		{"Deploy 3f2a9c1d5e7b4a60?", "Deploy 9b1c7e2f0a4d6c38?", false},
		{"Revoke token a1?", "Revoke token b2?", false},
		{"Meet at 10:00?", "Meet at 11:00?", false},
		{"Fly on 2030-01-05?", "Fly on 2030-01-06?", false},
		{"Pay invoice 1000000000?", "Pay invoice 1000004020?", false},
	} {
		if got := sameQuestion(c.old, c.current, asked, now); got != c.same {
			t.Errorf("%q and %q: got %v, want %v", c.old, c.current, got, c.same)
		}
	}
}
