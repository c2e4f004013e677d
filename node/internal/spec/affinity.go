package spec

import (
	"fmt"
	"math"
	"time"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// Limits of a task's affinity.
const (
	MaxAffinityBytes = task.MaxAffinityBytes
	MaxAffinityWait  = task.MaxAffinityWaitMillis * time.Millisecond
)

// HasAffinity reports whether a task sets an affinity key or wait, which require ledger format 3.
func HasAffinity(s *api.TaskSpec) bool { return s.Affinity != "" || s.AffinityWaitSeconds != 0 }

// parseAffinity validates the affinity key and wait, and copies them to spec.
func parseAffinity(s *api.TaskSpec, spec *task.Spec) *api.Error {
	switch {
	case !HasAffinity(s):
		return nil
	case len(s.Affinity) > MaxAffinityBytes:
		return problem.Invalid(fmt.Sprintf("affinity has %d bytes; the limit is %d", len(s.Affinity), MaxAffinityBytes)).WithHint("use a shorter key, such as an ID or a hash")
	case !Between(s.AffinityWaitSeconds, 0, MaxAffinityWait):
		return problem.Invalid(fmt.Sprintf("affinity_wait_seconds %g must be between 0 and %g", s.AffinityWaitSeconds, MaxAffinityWait.Seconds())).WithHint("wait about as long as an agent needs to load the state")
	case s.Affinity == "" && s.ParentTaskID == "":
		return problem.Invalid("affinity_wait_seconds requires affinity or parent_task_id").WithHint("set affinity, or remove the wait")
	}
	if e := CheckNames("affinity", s.Affinity); e != nil {
		return e
	}
	if spec.Affinity = s.Affinity; s.AffinityWaitSeconds > 0 {
		spec.AffinityWaitMillis = max(int64(math.Round(s.AffinityWaitSeconds*1000)), 1)
	}
	return CheckText("affinity", s.Affinity)
}
