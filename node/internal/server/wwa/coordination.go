package wwa

import (
	"cmp"
	"context"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/collab/election"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// coordination returns the coordination operations. The specification defines no request bodies for them, so
// they accept the fields of the specification's coordination messages.
func (f *adapter) coordination() []ops.Operation {
	return []ops.Operation{
		path("POST", "/coordination/elect-leader", ops.Work, func(ctx context.Context, _ *ops.Request, in api.Candidacy) (any, error) {
			in.AgentID = cmp.Or(in.AgentID, in.CandidateID)
			return election.StandOp.Call(ctx, f.table, election.StandInput{Body: in})
		}),
		path("POST", "/coordination/heartbeat", ops.Work, f.fleetHeartbeat),
		path("POST", "/coordination/distribute-work", ops.Submit, f.distributeWork),
		path("POST", "/coordination/steal-work", ops.Work, f.stealWork),
	}
}

// fleetHeartbeat handles a heartbeat that also renews the leader's lease and returns the current
// leader.
func (f *adapter) fleetHeartbeat(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	var in election.FleetBeat
	if err := election.DecodeFleetBeat(body, &in); len(body) > 0 && err != nil {
		return nil, err
	}
	x, err := election.HeartbeatOp.Call(ctx, f.table, in)
	return object{"agent_id": x.AgentID, "status": x.State, "interval_seconds": x.IntervalSeconds, "leader_id": x.Leader.LeaderID, "term": x.Leader.Term}, err
}

// classifiedTask is a task that may give its data classification as a top-level field.
type classifiedTask struct {
	api.TaskSpec
	Class string `json:"data_classification"`
	Alias string `json:"dataClassification"` // unknown fields are ignored, so this spelling would lose the class
}

// distributeWork submits one task or a list of tasks for scheduling.
func (f *adapter) distributeWork(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	var in struct {
		Tasks []classifiedTask `json:"tasks"`
		classifiedTask
	}
	if err := ops.DecodeLenient(body, &in); err != nil {
		return nil, err
	}
	if in.Tasks == nil {
		in.Tasks = []classifiedTask{in.classifiedTask}
	}
	if len(in.Tasks) > api.MaxBatch {
		return nil, problem.BatchTooLarge.Errorf("the request has %d tasks; the limit is %d", len(in.Tasks), api.MaxBatch)
	}
	specs := make([]api.TaskSpec, len(in.Tasks))
	for i, t := range in.Tasks {
		specs[i] = t.TaskSpec
		specs[i].FleetID = cmp.Or(t.FleetID, in.FleetID)
		if err := spec.Classify(&specs[i], cmp.Or(t.Class, t.Alias, in.Class, in.Alias)); err != nil {
			return nil, err
		}
	}
	v, err := tasks.SubmitOp.Call(ctx, f.table, tasks.Batch[api.TaskSpec]{Items: specs, By: api.CallerOf(ctx).Name})
	if err == nil && len(v) == 1 && v[0].Error != nil {
		err = v[0].Error
	}
	return object{"status": "ok", "tasks": v}, err
}

// stealWork leases tasks to an idle agent. It takes queued tasks, or tasks that a busy agent has not started.
func (f *adapter) stealWork(ctx context.Context, _ *ops.Request, body []byte) (any, error) {
	var in struct {
		AgentID string `json:"agent_id"`
		Target  string `json:"target_agent"`
		Max     int    `json:"max_tasks"`
	}
	if err := ops.DecodeLenient(body, &in); err != nil {
		return nil, err
	}
	agent := cmp.Or(in.AgentID, in.Target)
	got, err := agents.LeaseOp.Call(ctx, f.table, api.LeaseRequest{AgentID: agent, Max: in.Max, WaitSeconds: 1})
	if err != nil {
		return nil, err
	}
	for i := range got.Tasks {
		l := &got.Tasks[i]
		if _, err := agents.StartOp.Call(ctx, f.table, ops.ID(l.TaskID, api.Claim{AgentID: agent, Epoch: l.Epoch, LeaseSeconds: clientLeaseSeconds})); err != nil {
			return nil, err
		}
	}
	return object{"message_type": "work_steal", "target_agent": agent, "stolen_tasks": append([]api.Lease{}, got.Tasks...)}, nil
}
