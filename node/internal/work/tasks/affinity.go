package tasks

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// affinityFormat caches the result of the ledger format check for one request, so that a batch
// waits at most once for an upgrade to finish.
type affinityFormat struct {
	checked bool
	err     error
}

// requireAffinityFormat rejects a task with affinity or a limit until every node can decode it. Call it before
// building the task's command, because even a rejected command may be sent to the shard's leader for
// comparison with a stored task.
func (n *Tasks) requireAffinityFormat(ctx context.Context, f *affinityFormat, s *api.TaskSpec) *api.Error {
	if !spec.HasAffinity(s) && s.Limit == nil || n.FormatOf(spec.ControlShard) >= ledger.Format3 {
		return nil
	}
	if !f.checked {
		f.checked, f.err = true, n.RequireFormat(ctx, ledger.Format3, "task affinity or a task limit")
	}
	if f.err != nil {
		return problem.From(f.err)
	}
	return nil
}
