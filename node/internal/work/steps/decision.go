package steps

import (
	"context"
	"strconv"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/backlog"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// decide delivers a person's decision about a crew's task. Unlike other signals, it is denied to agents, and
// it retries a failed or cancelled task, so that a runner receives it.
func (s *Service) decide(ctx context.Context, id ledger.TaskID, r *api.SignalRequest) (api.Step, error) {
	if !hasRole(ctx, api.RoleSubmitter, api.RoleApprover) {
		return api.Step{}, problem.RoleMissing.Errorf("%s may not accept or close a crew's task", r.By).
			WithHint("use a token with one of these roles: submitter, approver, admin")
	}
	// A runner must be able to wake a task that is suspended on its question.
	if err := s.RequireFormat(ctx, ledger.Format4, "accepting or closing a crew's task"); err != nil {
		return api.Step{}, err
	}
	t, err := s.tasks.Task(ctx, id.String(), 0)
	if err != nil {
		return api.Step{}, err
	}
	if t.Action != backlog.Action {
		return api.Step{}, CheckName(r.Name)
	}
	if t.CompletedAt != nil {
		if _, err := s.tasks.Retry(ops.As(ctx, r.By), t.TaskID, tasks.RetryChoice{Force: true}); err != nil {
			return api.Step{}, err
		}
	}
	o, err := s.commit(ctx, id, &task.Signal{ID: id, Name: r.Name, Key: "r" + strconv.FormatUint(s.Random(), 36), By: r.By, Value: r.Value})
	if err != nil {
		return api.Step{}, err
	}
	return s.delivered(ctx, id, o.Detail, r), nil
}
