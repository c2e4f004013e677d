package agents

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

// TestTrustTiers checks the tier boundaries.
func TestTrustTiers(t *testing.T) {
	for _, x := range []struct {
		completed, failed, lost uint64
		want                    string
	}{
		{0, 0, 0, "unproven"}, {19, 0, 0, "unproven"}, {20, 0, 0, "high"}, {0, 20, 0, "high"}, // reported failures do not reduce trust
		{75, 0, 3, "high"}, {74, 0, 4, "fair"}, {15, 0, 3, "unproven"}, {19, 0, 4, "fair"}, {18, 1, 5, "low"}, {0, 0, 20, "low"},
	} {
		n := tally{x.completed, x.failed, x.lost}
		if got := TrustOf(&api.Agent{Completed: x.completed, Failed: x.failed, Lost: x.lost, Trust: n.trust()}).Tier; got != x.want {
			t.Errorf("%+v is %s (%.3f), want %s", n, got, n.trust(), x.want)
		}
	}
}
