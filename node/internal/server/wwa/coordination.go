package wwa

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/collab/election"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/agents"
)

// coordination returns the coordination operations. The native handlers decode and serve the messages.
func (f *adapter) coordination() []ops.Operation {
	return []ops.Operation{
		path("POST", "/coordination/elect-leader", ops.Work, func(ctx context.Context, r *ops.Request, body []byte) (any, error) {
			return f.forward(ctx, election.StandOp.Name, r, withSender(ctx, body))
		}),
		path("POST", "/coordination/heartbeat", ops.Work, f.fleetHeartbeat),
		path("POST", "/coordination/distribute-work", ops.Submit, f.distributeWork),
		path("POST", "/coordination/steal-work", ops.Work, f.stealWork),
	}
}

// withSender names the caller as the agent of a message that names none, if its token is an agent's.
func withSender(ctx context.Context, body []byte) []byte {
	caller := api.CallerOf(ctx)
	var fields map[string]json.RawMessage
	if !caller.Proven() || !slices.Contains(caller.Roles, api.RoleAgent) || json.Unmarshal(body, &fields) != nil || fields == nil {
		return body
	}
	for _, name := range []string{"agent_id", "candidate_id", "from_agent", "target_agent"} {
		if fields[name] != nil {
			return body
		}
	}
	fields["agent_id"] = encoded(caller.Name)
	return encoded(fields)
}

// forward passes a request, whose body has been read, to the native operation with the given name.
func (f *adapter) forward(ctx context.Context, name string, r *ops.Request, body []byte) (any, error) {
	again := *r
	again.Body = func() ([]byte, error) { return body, nil }
	return f.table.Named(name).Run(ctx, &again)
}

func (f *adapter) fleetHeartbeat(ctx context.Context, r *ops.Request, body []byte) (any, error) {
	out, err := f.forward(ctx, election.HeartbeatOp.Name, r, withSender(ctx, body))
	x, _ := out.(api.FleetHeartbeat)
	return object{"agent_id": x.AgentID, "status": x.State, "interval_seconds": x.IntervalSeconds, "leader_id": x.Leader.LeaderID, "term": x.Leader.Term}, err
}

// distributeWork calls the native handler directly, because this route also admits the role "submitter".
func (f *adapter) distributeWork(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	var d agents.Distribution
	if err := agents.DecodeAssignment(body, &d); err != nil {
		return nil, err
	}
	out, err := agents.Distribute(f.table, ctx, d)
	return object{"status": "ok", "tasks": out.Tasks}, err
}

// stealWork also starts the stolen tasks, because the published clients neither start tasks nor renew leases.
func (f *adapter) stealWork(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	request, target, err := agents.DecodeSteal(withSender(ctx, body))
	if err != nil {
		return nil, err
	}
	got, err := agents.LeaseOp.Call(ctx, f.table, request)
	if err != nil {
		return nil, err
	}
	thief := request.AgentID
	for i := range got.Tasks {
		l := &got.Tasks[i]
		if _, err := agents.StartOp.Call(ctx, f.table, ops.ID(l.TaskID, api.Claim{AgentID: thief, Epoch: l.Epoch, LeaseSeconds: clientLeaseSeconds})); err != nil {
			return nil, err
		}
	}
	return object{"message_type": "work_steal", "from_agent": thief, "target_agent": cmp.Or(target, thief), "stolen_tasks": append([]api.Lease{}, got.Tasks...)}, nil
}
