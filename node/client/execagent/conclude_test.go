package execagent

import (
	"testing"

	"github.com/quorate/quorate/node/api"
)

// A command that succeeded is not reported as done if a gate did not accept its result.
func TestGatedResultIsNotDone(t *testing.T) {
	for state, done := range map[string]bool{"completed": true, "unknown": false, "ready": false, "failed": false} {
		v, err := conclude(api.ActionVerdict{State: state}, api.Settlement{Verdict: api.VerdictComplete}, true)
		if v.State != state || (v.Decision == api.DecisionDone) != done || (err == nil) != done {
			t.Errorf("%s: %+v, %v", state, v, err)
		}
	}
}
