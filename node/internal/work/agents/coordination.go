package agents

// This file has the task_assign and work_steal messages of the Agent Coordination Protocol. The native routes and
// those under /wwa call the same handlers, and differ only in the form of the response.

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/collab/election"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Distribution is a request to submit tasks to a fleet.
type Distribution struct {
	FleetID string         `json:"fleet_id,omitempty"`
	AgentID string         `json:"agent_id,omitempty"`
	Term    *uint64        `json:"term,omitempty" doc:"The agent's term as leader; the request is rejected if that term has ended. Only a task_assign message may omit it"`
	Tasks   []api.TaskSpec `json:"tasks"`

	single    bool // the rejection of the only task is the error of the request
	published bool // a task_assign message, whose fleet defaults to that of its sender
}

// theft is an idle agent's request to steal work.
type theft struct {
	AgentID  string `json:"agent_id,omitempty" doc:"The idle agent"`
	From     string `json:"from_agent,omitempty" doc:"The idle agent of a work_steal message"`
	Target   string `json:"target_agent,omitempty" doc:"The idle agent, if neither agent_id nor from_agent is set; otherwise ignored, because the cluster chooses the tasks"`
	Max      int    `json:"max,omitempty" doc:"1 to 1024; default 1"`
	MaxTasks int    `json:"max_tasks,omitempty" doc:"Alias of max"`
}

// stealWaitSeconds is how long a published steal waits, because its sender does not poll.
const stealWaitSeconds = 1

var (
	_ = ops.Declare(election.Ops, "distribute_work", "POST /v1/coordination/distribute-work", "Submit tasks to a fleet, or send a task_assign message. A request with a term is accepted only from the fleet's leader in that term.",
		ops.Work, ops.IntoFleet("FleetID").As("AgentID"), Distribute, ops.Limit(ops.Many), ops.DecoderWithYAML(decodeDistribution))
	_ = ops.Declare(Ops, "steal_work", "POST /v1/coordination/steal-work", "Steal queued or unstarted tasks for an idle agent. Equivalent to a lease request that does not wait, or waits for one second if from_agent is set.",
		ops.Work, ops.ByHandler, func(t *ops.Table, ctx context.Context, in theft) (api.Leases, error) {
			return LeaseOp.Call(ctx, t, in.leaseRequest(in.From != ""))
		}, ops.DecoderWithYAML(ops.Lenient[theft]))
)

func (t *theft) leaseRequest(wait bool) api.LeaseRequest {
	r := api.LeaseRequest{AgentID: cmp.Or(t.AgentID, t.From, t.Target), Max: cmp.Or(t.Max, t.MaxTasks)}
	if wait {
		r.WaitSeconds = stealWaitSeconds
	}
	return r
}

// DecodeSteal converts a work_steal message to a lease request. It also returns the message's target_agent.
func DecodeSteal(body []byte) (r api.LeaseRequest, target string, err error) {
	var in theft
	err = ops.DecodeLenient(body, &in)
	return in.leaseRequest(true), in.Target, err
}

// Distribute submits the tasks of d. If d has a term, its agent must lead the fleet in that term.
func Distribute(t *ops.Table, ctx context.Context, d Distribution) (out api.Distributed, err error) {
	if size := len(d.Tasks); size > api.MaxBatch {
		return out, problem.BatchTooLarge.Errorf("the request has %d tasks; the limit is %d", size, api.MaxBatch)
	}
	if d.published && d.FleetID == "" {
		// An election without a fleet_id is that of the default fleet, so its leader's term counts too.
		if d.Term != nil && checkLeader(ctx, t, &Distribution{AgentID: d.AgentID, Term: d.Term}) == nil {
			d.Term = nil
		}
		if d.FleetID, err = SenderFleet(ctx, t, d.AgentID); err != nil {
			return out, err
		}
	}
	if d.Term != nil {
		if err := checkLeader(ctx, t, &d); err != nil {
			return out, err
		}
	}
	for i := range d.Tasks {
		d.Tasks[i].FleetID = cmp.Or(d.Tasks[i].FleetID, d.FleetID)
	}
	out.Tasks, err = tasks.SubmitOp.Call(ctx, t, tasks.Batch[api.TaskSpec]{Items: d.Tasks, By: d.AgentID})
	if err == nil && d.single && out.Tasks[0].Error != nil {
		err = out.Tasks[0].Error
	}
	return out, err
}

// SenderFleet returns the fleet of a published message that names none: that of the caller's token, or else the one in
// which the sender has registered. It returns "" for the default fleet.
func SenderFleet(ctx context.Context, t *ops.Table, sender string) (string, error) {
	caller := api.CallerOf(ctx)
	if caller.Fleet != "" || sender == "" {
		return caller.Fleet, nil
	}
	home, err := ops.HomeOf(ctx, t, sender)
	if err != nil || !caller.Sees(home.Fleet) {
		return "", err
	}
	return home.Fleet, nil
}

func checkLeader(ctx context.Context, t *ops.Table, d *Distribution) error {
	if err := cmp.Or(ops.ScopeObject(ctx, &d.FleetID), ops.CheckActAs(ctx, t, d.AgentID)); err != nil {
		return err
	}
	leaders, err := ops.Service[*election.Leaders](t)
	if err != nil {
		return err
	}
	return leaders.CheckDistribution(ctx, api.Distribution{FleetID: d.FleetID, AgentID: d.AgentID, Term: *d.Term, Tasks: d.Tasks})
}

// decodeDistribution rejects unknown fields, unless the body is a published message.
func decodeDistribution(body []byte, d *Distribution) error {
	var published struct {
		Version json.RawMessage `json:"acp_version"`
		From    json.RawMessage `json:"from_agent"`
		Task    json.RawMessage `json:"task"`
	}
	_ = json.Unmarshal(body, &published) // either decoder reports the error
	if published.Version != nil || published.From != nil || published.Task != nil {
		return DecodeAssignment(body, d)
	}
	d.Term = new(uint64) // only a published message may omit its term
	return ops.DecodeStrict(body, d)
}

// classifiedTask is a task that may give its data classification as a top-level field.
type classifiedTask struct {
	api.TaskSpec
	Class string `json:"data_classification"`
	Alias string `json:"dataClassification"` // unknown fields are ignored, so this spelling would lose the class
}

// DecodeAssignment decodes a task_assign message, a list of tasks, or the fields of one task.
func DecodeAssignment(body []byte, d *Distribution) error {
	var in struct {
		AgentID string           `json:"agent_id"`
		From    string           `json:"from_agent"`
		To      string           `json:"to_agent"`
		TaskID  string           `json:"task_id"`
		Term    *uint64          `json:"term"`
		Task    *classifiedTask  `json:"task"`
		Tasks   []classifiedTask `json:"tasks"`
		classifiedTask
	}
	if err := ops.DecodeLenient(body, &in); err != nil {
		return err
	}
	switch {
	case in.Tasks != nil:
	case in.Task != nil:
		in.Task.IdempotencyKey = cmp.Or(in.Task.IdempotencyKey, in.IdempotencyKey, in.TaskID)
		in.Tasks = []classifiedTask{*in.Task}
	default:
		in.Tasks = []classifiedTask{in.classifiedTask}
	}
	*d = Distribution{FleetID: in.FleetID, AgentID: cmp.Or(in.AgentID, in.From), Term: in.Term, single: len(in.Tasks) == 1, published: in.Task != nil}
	for _, task := range in.Tasks {
		if task.Affinity == "" && in.To != "" {
			task.Affinity = api.AgentAffinity + in.To
		}
		if err := spec.Classify(&task.TaskSpec, cmp.Or(task.Class, task.Alias, in.Class, in.Alias)); err != nil {
			return err
		}
		d.Tasks = append(d.Tasks, task.TaskSpec)
	}
	return nil
}
