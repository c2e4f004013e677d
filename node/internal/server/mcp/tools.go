package mcp

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/api/workspace"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/collab/reserve"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/firstrun"
	"github.com/quorate/quorate/node/internal/work/handoff"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// tools lists all tools. No tool approves, cancels or resolves a task, because people make those decisions.
var tools = slices.Concat(submitTools, workerTools, coordinationTools, pitfallTools)

// submitTools holds the tools for submitting tasks.
var submitTools = []*tool{
	row("submit_task", "Submit a task to the fleet; returns a task_id at once. Safe to retry with the same key. With verify or verify_by it runs exactly once, after approval.",
		`{"type":"object","properties":{"me":{"type":"string","description":"your name in claim_task; always send it if you hold a task"},"do":{"type":"string","description":"action:target"},"input":{"type":"object"},"key":{"type":"string","description":"unique to this task"},"after":{"type":"array","items":{"type":"string"},"description":"task_ids to wait for"},"affinity":{"type":"string","description":"prefer the agent that last served this key"},"affinity_wait_seconds":{"type":"number"},"limit":{"type":"string"},"limit_key":{"type":"string"},`+attemptProperties+`},"required":["do","key"]}`,
		[]string{"submit"}, (*server).submit),
	row("await_task", "Wait up to 45 s for a task's result. If it is unfinished, call again.",
		`{"type":"object","properties":{"task_id":{"type":"string"},"me":{"type":"string","description":"your agent name"}},"required":["task_id"]}`, []string{"get_task"}, (*server).await).readOnly(),
	row("status", "Explain a task's state, or without task_id, the fleet's and what needs a person.",
		`{"type":"object","properties":{"task_id":{"type":"string"}}}`, []string{"why", "list_tasks"}, (*server).status).readOnly(),
	findTasksTool,
}

// toolOutput is a tool's output. Empty fields are omitted.
type toolOutput struct {
	TaskID     string          `json:"task_id,omitempty"`
	State      string          `json:"state,omitempty"`
	Decision   string          `json:"decision,omitempty"`
	Lease      string          `json:"lease,omitempty"`
	Do         string          `json:"do,omitempty"`
	Input      json.RawMessage `json:"input,omitempty"`
	Result     json.RawMessage `json:"result,omitempty"`
	Error      string          `json:"error,omitempty"`
	Progress   json.RawMessage `json:"progress,omitempty"`
	Checkpoint json.RawMessage `json:"checkpoint,omitempty"`
	Handoff    json.RawMessage `json:"handoff,omitempty"`
	Pitfalls   []pitfall       `json:"pitfalls,omitempty"`
	Again      bool            `json:"again,omitempty"`
	Until      *time.Time      `json:"until,omitempty"`
	Why        string          `json:"why,omitempty"`
	Next       string          `json:"next,omitempty"`

	AttemptTimeout float64 `json:"attempt_timeout_seconds,omitempty"`
	taskDetails
}

type submitArgs struct {
	taskFields
	After        []string `json:"after"`
	Affinity     string   `json:"affinity"`
	AffinityWait float64  `json:"affinity_wait_seconds"`
	Limit        string   `json:"limit"`
	LimitKey     string   `json:"limit_key"`
}

// capability parses action:target.
func capability(do string) (action, target string, err error) {
	if action, target, err = api.SplitCapability(do); err != nil {
		err = problem.BadParameter.Errorf("do %.80q is not action:target, for example review:backend", do)
	}
	return action, target, err
}

func (s *server) submit(ctx context.Context, in *submitArgs) (any, error) {
	spec, err := in.spec()
	if err != nil {
		return nil, err
	}
	if in.Key == "" {
		return nil, problem.BadParameter.Errorf("key is required: choose one that is unique to this task, so that a retry does not create a duplicate")
	}
	if ctx, err = s.placeUnderCreator(ctx, &in.taskFields, &spec); err != nil {
		return nil, err
	}
	spec.After, spec.Affinity, spec.AffinityWaitSeconds = in.After, in.Affinity, in.AffinityWait
	if in.Limit != "" || in.LimitKey != "" {
		spec.Limit = &api.TaskLimit{Name: in.Limit, Key: in.LimitKey}
	}
	v, err := tasks.SubmitOp.Call(ctx, s.table, tasks.Batch[api.TaskSpec]{Items: []api.TaskSpec{spec}, By: api.CallerOf(ctx).Name})
	if err != nil {
		return nil, err
	}
	if v[0].Error != nil {
		return nil, v[0].Error
	}
	out := toolOutput{TaskID: v[0].TaskID, State: v[0].State}
	if in.Lease == "" && len(tasks.PossibleCreatorsOf(ctx)) > 0 {
		out.Next = "it is submitted, but not linked to a claimed task's budget and erasure: in later calls, pass your lease, or else me"
		if v[0].Replayed {
			out.Next = "it was submitted before, and may lack the link to a claimed task's budget and erasure: in later calls, pass your lease, or else me"
		}
	}
	return out, nil
}

type taskArgs struct {
	TaskID string `json:"task_id"`
}

type awaitArgs struct {
	TaskID string `json:"task_id"`
	Me     string `json:"me"`
}

func (s *server) await(ctx context.Context, in *awaitArgs) (any, error) {
	t, err := s.awaitTask(ctx, in.TaskID)
	if err == nil {
		err = s.noteRead(ctx, in.Me, t)
	}
	if err != nil {
		return nil, err
	}
	out := toolOutput{State: t.State, Result: t.Result, Error: t.LastError, Progress: progressOf(&t)}
	if t.State == "unknown" && !firstrun.InRoutineVerification(&t, time.Now()) {
		out.Next = nextIfUnknown
	} else if t.Evicted {
		out.Next = "it has finished, but retention or pruning has deleted its result"
	} else if t.CompletedAt == nil {
		out.Next = "it has not finished: call await_task again, or status to see what it is waiting for"
	}
	return out, nil
}

func (s *server) status(ctx context.Context, in *taskArgs) (any, error) {
	if in.TaskID != "" {
		w, err := health.WhyOp.Call(ctx, s.table, in.TaskID)
		out := toolOutput{State: w.State, Why: w.Summary}
		if err != nil || w.State == "completed" {
			return out, err
		}
		t, _ := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: in.TaskID}) // retention may have deleted it
		if w.State == "assigned" || w.State == "running" {
			out.Progress = progressOf(&t)
		}
		return out, s.noteRead(ctx, "", t) // the explanation quotes its error
	}
	type line struct {
		TaskID string `json:"task_id"`
		Do     string `json:"do"`
		Error  string `json:"error,omitempty"`
	}
	var out struct {
		Tasks    map[string]int `json:"tasks"`
		Agents   int            `json:"agents"`
		NeedsYou []line         `json:"needs_a_person,omitempty"`
	}
	page, err := s.readTasks(ctx, api.TaskFilter{States: []string{"awaiting_approval", "unknown"}, Limit: maxRows})
	if err != nil {
		return nil, err
	}
	for i := range page.Tasks {
		t := &page.Tasks[i]
		out.NeedsYou = append(out.NeedsYou, line{t.TaskID, t.Action + ":" + t.Target, t.LastError})
	}
	cluster, err := health.ClusterOp.Call(ctx, s.table, ops.None{})
	out.Tasks, out.Agents = cluster.Tasks, cluster.Agents[api.AgentHealthy]
	return out, err
}

// maxRows is the maximum number of rows that a tool returns.
const maxRows = 10

// coordinationTools holds the tools for coordinating with other agents.
var coordinationTools = []*tool{
	row("reserve_files", "Reserve files before you edit them. On a conflict, returns who holds them.",
		`{"type":"object","properties":{"me":{"type":"string","description":"your agent name"},"repo":{"type":"string","description":"output of git remote get-url origin; default yours"},"tree":{"type":"string","description":"HOST:PATH of the working tree; default yours"},"paths":{"type":"array","items":{"type":"string"},"description":"globs from the repository root"},"why":{"type":"string"},"minutes":{"type":"integer"}},"required":["me","paths"]}`,
		[]string{"reserve"}, (*server).reserve),
	row("release_files", "Release reserved files; without paths, all of yours.",
		`{"type":"object","properties":{"me":{"type":"string","description":"your agent name"},"repo":{"type":"string"},"paths":{"type":"array","items":{"type":"string"}}},"required":["me"]}`,
		[]string{"release_all"}, (*server).release),
	row("hand_off", "Hand off your task with the context the next agent needs. It receives it through claim_task.",
		`{"type":"object","properties":{"lease":{"type":"string"},"me":{"type":"string","description":"your name, if you have no lease"},"summary":{"type":"string","description":"done, decided, open, pitfalls"},"to":{"type":"string","description":"agent; default any capable one"}},"required":["summary"]}`,
		[]string{"offer_handoff", "list_tasks"}, (*server).handOff),
	row("find_agents", "List capable agents, best first, with their load.",
		`{"type":"object","properties":{"do":{"type":"string","description":"action:target"}}}`, []string{"list_agents"}, (*server).findAgents).readOnly(),
}

type reserveArgs struct {
	Me      string   `json:"me"`
	Repo    string   `json:"repo"`
	Tree    string   `json:"tree"`
	Paths   []string `json:"paths"`
	Why     string   `json:"why"`
	Minutes int      `json:"minutes"`
}

// maxMinutes is the maximum duration of a reservation.
const maxMinutes = 24 * 60

func (s *server) reserve(ctx context.Context, in *reserveArgs) (any, error) {
	at, err := s.locate(ctx, in)
	switch {
	case err != nil:
		return nil, err
	case in.Minutes < 0 || in.Minutes > maxMinutes:
		return nil, problem.BadParameter.Errorf("minutes %d is out of range: use up to %d, or omit it", in.Minutes, maxMinutes)
	case at.Repository == "" || len(in.Paths) == 0:
		return nil, problem.BadParameter.Errorf("repo and paths are required")
	}
	r, err := reserve.CallReserve(ctx, s.table, api.NewReservation{AgentID: in.Me, Repository: at.Repository, Tree: at.Tree, TaskID: relayOf(ctx).Task,
		Paths: relativePaths(at.Tree, in.Paths), Reason: text.Redact(in.Why), TTLSeconds: float64(in.Minutes) * 60})
	if err != nil {
		return nil, err
	}
	type holder struct {
		By    string     `json:"by"`
		Why   string     `json:"why,omitempty"`
		Until *time.Time `json:"until"`
	}
	var out struct {
		Until *time.Time `json:"until,omitempty"`
		Held  []holder   `json:"held,omitempty"`
		Next  string     `json:"next,omitempty"`
	}
	if r.State == api.ReservationHeld {
		out.Until = r.EndsAt
		return out, nil
	}
	for _, h := range r.WaitsFor {
		out.Held = append(out.Held, holder{h.AgentID, h.Reason, h.EndsAt})
	}
	out.Next = "do not edit them. You are queued: call reserve_files again later, or do other work"
	return out, nil
}

func (s *server) release(ctx context.Context, in *reserveArgs) (any, error) {
	var out struct {
		Released int `json:"released"`
	}
	if in.Me == "" {
		return nil, problem.AgentIDMissing("me is required: give the name of the agent that reserved the files")
	}
	task := relayOf(ctx).Task // a runner's other tasks share its name
	filters := []api.ReservationFilter{{AgentID: in.Me, TaskID: task, Repository: in.Repo}}
	if len(in.Paths) > 0 {
		at, err := s.locate(ctx, in)
		if err != nil {
			return nil, err
		}
		filters = nil
		for _, p := range relativePaths(at.Tree, in.Paths) {
			filters = append(filters, api.ReservationFilter{AgentID: in.Me, TaskID: task, Repository: in.Repo, Path: p})
		}
	}
	for _, f := range filters {
		r, err := reserve.ReleaseAllOp.Call(ctx, s.table, reserve.ReleaseAllInput{ReservationFilter: f, By: in.Me})
		if err != nil {
			return nil, err
		}
		out.Released += r.Released
	}
	return out, nil
}

type handOffArgs struct {
	Lease   string `json:"lease"`
	Me      string `json:"me"`
	Summary string `json:"summary"`
	To      string `json:"to"`
}

func (s *server) handOff(ctx context.Context, in *handOffArgs) (any, error) {
	var l lease
	var err error
	if in.Lease == "" && in.Me != "" {
		l, err = s.current(ctx, in.Me)
	} else {
		l, err = readLease(in.Lease)
	}
	if err != nil {
		return nil, err
	}
	o := api.Offer{TaskID: l.task, AgentID: l.agent, Epoch: l.epoch, ToAgent: in.To, Key: l.String(), Context: api.Pack{Description: text.Redact(in.Summary)}}
	if in.To != "" { // after a refusal, the task can be offered to another agent
		o.Key = fmt.Sprintf("%x", sha256.Sum256([]byte(o.Key+"/"+in.To)))
	}
	t, _ := tasks.GetOp.Call(ctx, s.table, ops.Wait{ID: l.task}) // the receiver gets the checkpoint even if this read fails
	if saved, ok := workspace.Saved(t.Checkpoint); ok {
		o.Context = workspace.ForOffer(o.Context, saved)
	}
	h, err := handoff.OfferOp.Call(ctx, s.table, o)
	if err != nil {
		return nil, err
	}
	out := toolOutput{State: h.State}
	if h.Open() {
		out.Next = "you keep the task until another agent accepts it: call hand_off again to check, or finish_task"
	}
	return out, nil
}

// current returns the lease of the agent's newest held task. A coding agent's hook leases one task
// per session and does not show the lease to the model.
func (s *server) current(ctx context.Context, agent string) (l lease, err error) {
	page, err := tasks.ListOp.Call(ctx, s.table, api.TaskFilter{AgentID: agent, States: []string{"assigned", "running"}, Last: maxRows})
	if err != nil {
		return l, err
	}
	for i := range page.Tasks {
		t, own := &page.Tasks[i], relayOf(ctx).Task
		if t.Guarantee != "exactly_once" && (own == "" || own == t.TaskID) { // effects are not handed off
			return lease{t.TaskID, agent, t.Epoch}, nil
		}
	}
	return l, problem.BadParameter.Errorf("%.80s has no task to hand off", agent)
}

type findArgs struct {
	Do string `json:"do"`
}

func (s *server) findAgents(ctx context.Context, in *findArgs) (any, error) {
	f := api.AgentFilter{Limit: maxRows}
	if in.Do != "" {
		var err error
		if f.Action, f.Target, err = capability(in.Do); err != nil {
			return nil, err
		}
	}
	page, err := directory.ListOp.Call(ctx, s.table, f)
	if err != nil {
		return nil, err
	}
	type agent struct {
		Name  string `json:"name"`
		State string `json:"state"`
		Busy  int    `json:"busy"`
		Can   string `json:"can,omitempty"`
	}
	out := struct {
		Agents []agent `json:"agents"`
	}{[]agent{}}
	for i := range page.Agents {
		a := &page.Agents[i]
		var can []string
		for _, c := range a.Capabilities {
			can = append(can, c.Action+":"+c.Target)
		}
		out.Agents = append(out.Agents, agent{a.AgentID, a.State, a.CurrentTasks, strings.Join(can[:min(len(can), maxRows)], " ")})
	}
	return out, nil
}
