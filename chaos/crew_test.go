//go:build e2e

package chaos

import (
	"testing"

	"github.com/quorate/quorate/chaos/crew"
)

// TestCodingAgents checks that with Quorate no work is lost and the deploy happens once. Without
// Quorate, the same script loses work.
func TestCodingAgents(t *testing.T) {
	t.Parallel()
	r, err := crew.Run(t.Context(), crew.Config{Binary: binary(t), Out: t.Output()})
	if err != nil {
		t.Fatal(err)
	}
	if r.Without.Work >= r.With.Work || r.Without.Deploys != 2 || r.Without.Mixed == 0 {
		t.Errorf("without: %+v", r.Without)
	}
}
