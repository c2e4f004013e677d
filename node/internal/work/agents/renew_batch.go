package agents

import (
	"context"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

// RenewBody lists leases of one agent.
type RenewBody struct {
	AgentID string       `json:"agent_id"`
	Leases  []LeaseClaim `json:"leases" doc:"At most 1024"`
}

// LeaseClaim is one lease to renew.
type LeaseClaim struct {
	TaskID       string  `json:"task_id"`
	Epoch        uint64  `json:"epoch"`
	Start        bool    `json:"start,omitempty" doc:"Also mark the task as running"`
	LeaseSeconds float64 `json:"lease_seconds,omitempty" doc:"A longer duration than the task's own; at most one hour"`
}

// RenewResponse has one verdict per lease, in order.
type RenewResponse struct {
	Leases []RenewVerdict `json:"leases"`
}

// RenewVerdict is a renewal or its error.
type RenewVerdict struct {
	TaskID    string     `json:"task_id"`
	State     string     `json:"state,omitempty" schema:"TaskState"`
	ExpiresAt time.Time  `json:"expires_at,omitzero"`
	Error     *api.Error `json:"error,omitempty" doc:"As from POST /v1/tasks/{id}/renew"`
}

var _ = ops.Declare(Ops, "renew_leases", "POST /v1/leases/renew", "Renew a batch of leases, and optionally mark their tasks as running. Returns one verdict per lease.",
	ops.Work, ops.ByHandler.As("AgentID"), renewBatch, ops.Limit(ops.Many), ops.Decoder(decodeBody[RenewBody]))

func renewBatch(t *ops.Table, ctx context.Context, in RenewBody) (RenewResponse, error) {
	if len(in.Leases) > api.MaxBatch {
		return RenewResponse{}, problem.BatchTooLarge.Errorf("the request has %d leases; the limit is %d", len(in.Leases), api.MaxBatch)
	}
	n, err := ops.Service[*Agents](t)
	if err != nil {
		return RenewResponse{}, err
	}
	cutoff := newRenewalCutoff(ctx, n.Router)
	defer cutoff.stop()
	verdicts := make([]RenewVerdict, len(in.Leases))
	var renewals contain.Group
	for i, claim := range in.Leases {
		ctx := cutoff.contextFor(claim.TaskID)
		renewals.Go(func() {
			op := RenewOp
			if claim.Start {
				op = StartOp
			}
			r, err := op.Call(ctx, t, ops.ByID[api.Claim]{ID: claim.TaskID, Body: api.Claim{AgentID: in.AgentID, Epoch: claim.Epoch, LeaseSeconds: claim.LeaseSeconds}})
			if err != nil {
				verdicts[i] = RenewVerdict{TaskID: claim.TaskID, Error: problem.From(problem.OfRequest(ctx, err))}
				if verdicts[i].Error.Code == "stale_lease" { // a leader has responded
					cutoff.answered(time.Time{})
				}
				return
			}
			verdicts[i] = RenewVerdict{TaskID: claim.TaskID, State: r.State, ExpiresAt: r.ExpiresAt}
			cutoff.answered(r.ExpiresAt)
		})
	}
	renewals.Wait()
	return RenewResponse{verdicts}, nil
}
