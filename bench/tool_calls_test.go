//go:build e2e

package bench

import (
	"testing"
	"time"
)

func TestToolCalls(t *testing.T) {
	t.Parallel()
	r, err := ToolCalls(t.Context(), ToolCallsConfig{Binary: executable(t), Duration: 100 * time.Millisecond})
	if err != nil || r.Unselected.ThroughMillis <= 0 || r.Checked.ThroughMillis <= 0 || r.Completed != r.Made {
		t.Errorf("got %+v and %v, want two latencies and a completed action for each call", r, err)
	}
}
