package steps

import (
	"context"
	"reflect"
	"strconv"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

// checkRevision validates a request that offers a revision. It must save nothing else, because its sender does not
// know yet which branch the run takes.
func (s *Service) checkRevision(ctx context.Context, r *api.StepsRequest) error {
	if r.Revision < 0 || r.Revision > api.MaxRevision {
		return problem.InvalidStep.Errorf("revision is %d; it must be from 1 to %d", r.Revision, api.MaxRevision)
	}
	alone := api.StepsRequest{AgentID: r.AgentID, Epoch: r.Epoch, Revision: r.Revision}
	if len(r.Steps) == 0 {
		alone.Steps = r.Steps
	}
	if !reflect.DeepEqual(*r, alone) {
		return problem.InvalidStep.Errorf("a request with a revision has steps or notes").WithHint("send the revision alone, before the handler starts")
	}
	return s.RequireFormat(ctx, ledger.Format9, "a workflow's revision")
}

// setRevision offers a revision to a run, and returns the revision that the run has.
func (s *Service) setRevision(ctx context.Context, by task.Claim, offered int) (api.StepPage, error) {
	o, err := s.commit(ctx, by.ID, &task.SetRevision{Claim: by, Revision: uint32(offered)})
	if err != nil {
		return api.StepPage{}, err
	}
	revision, err := strconv.Atoi(o.Detail)
	if err != nil {
		return api.StepPage{}, problem.Internal(err)
	}
	return api.StepPage{Steps: []api.Step{}, State: o.State.String(), Revision: revision}, nil
}
