//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

// start is a way for a task to reach an agent. create makes the task or what leads to it, and obtain
// gets its lease for the scene's worker. Each returns false if a control stopped it.
type start struct {
	name           string
	operations     []string
	create, obtain func(*scene) bool
	approved       bool // a person approves the task, which satisfies autonomy
}

func (s *scene) spec() api.TaskSpec {
	return api.TaskSpec{Action: action, Target: s.target, IdempotencyKey: s.target, LeaseSeconds: 600, Customer: s.customer, CreatorTaskID: s.creator}
}

func (s *scene) submit(spec api.TaskSpec) bool {
	s.t.Helper()
	v, err := s.Admin.Submit(s.t.Context(), spec)
	s.origin = v.TaskID
	return s.accepted(nil, err)
}

func (s *scene) allAccepted(verdicts []api.SubmitVerdict, err error) bool {
	s.t.Helper()
	if last := len(verdicts) - 1; err == nil && verdicts[last].Error != nil {
		err = verdicts[last].Error
	}
	return s.accepted(nil, err)
}

// post sends a request in another protocol and reports whether the response has the given text.
func (s *scene) post(path, want, body string, args ...any) bool {
	headers := []string{"Content-Type", "application/json", "Accept", "application/json, text/event-stream", "A2A-Version", "1.0"}
	if s.creator != "" {
		headers = append(headers, api.CreatorHeader, s.creator)
	}
	_, response := s.Nodes[0].Fetch("POST", path, "", fmt.Sprintf(body, args...), headers...)
	return strings.Contains(response, want)
}

func (s *scene) tool(name, want, arguments string, args ...any) bool {
	return s.post("/mcp", want, `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"`+name+`","arguments":{`+arguments+`}}}`, args...)
}

// prepare submits a task for the helper that declares the task under test as a hook, and leases it.
func (s *scene) prepare(change func(spec *api.TaskSpec, hook json.RawMessage)) bool {
	spec := s.spec()
	spec.Action = "prepare"
	change(&spec, json.RawMessage(`{"action":"`+action+`"}`))
	if !s.submit(spec) {
		return false
	}
	if s.Task(s.origin).State == "awaiting_approval" {
		s.approve()
	}
	return s.take(s.helper)
}

func (s *scene) approve() bool {
	_, err := s.Admin.Approve(s.t.Context(), s.origin, api.Judgement{By: "ann"})
	return err == nil
}

func (s *scene) declare(spec api.TaskSpec) (decision string) {
	s.t.Helper()
	v, err := s.Admin.Declare(s.t.Context(), api.ActionRequest{AgentID: s.worker, TaskSpec: spec})
	if !s.accepted(nil, err) {
		return api.DecisionRefused
	}
	s.lease = api.Lease{TaskID: v.TaskID, Epoch: v.Epoch}
	return v.Decision
}

// offer has the helper lease the task under test and offer it to the worker.
func (s *scene) offer() bool {
	s.helper += "-sender"
	s.Register(s.helper, action+":"+s.target)
	if !s.submit(s.spec()) || !s.take(s.helper) {
		return false
	}
	h, err := s.Admin.Offer(s.t.Context(), api.Offer{TaskID: s.origin, AgentID: s.helper, Epoch: s.lease.Epoch, ToAgent: s.worker,
		Context: api.Pack{Memory: &api.PackMemory{Pending: []api.Note{"the rest"}}}})
	s.handoff, s.helper = h.HandoffID, strings.TrimSuffix(s.helper, "-sender")
	return s.accepted(nil, err)
}

func (s *scene) acceptOffer() bool {
	taken, err := s.Admin.AcceptHandoff(s.t.Context(), s.handoff, api.HandoffReply{AgentID: s.worker})
	if !s.accepted(nil, err) {
		return false
	}
	s.lease = *taken.Task
	return true
}

// scheduledSpec returns a schedule's task, and the context in which to write the schedule.
func (s *scene) scheduledSpec() (api.TaskSpec, context.Context) {
	spec := s.spec()
	spec.IdempotencyKey = ""
	spec.CreatorTaskID = ""
	return spec, api.WithCreator(s.t.Context(), s.creator)
}

// triggered reports whether an extra run of a new schedule creates a task.
func triggered(s *scene) bool {
	spec, ctx := s.scheduledSpec()
	if !s.accepted(s.Admin.PutSchedule(ctx, api.Schedule{Name: s.target, Cron: "@yearly", Task: spec, Paused: new(true)})) {
		return false
	}
	return s.accepted(s.Admin.TriggerSchedule(ctx, api.ScheduleTrigger{Name: s.target}))
}

// scheduled reports whether the first time of a new schedule creates a task.
func scheduled(s *scene) bool {
	spec, ctx := s.scheduledSpec()
	got, err := s.Admin.PutSchedule(ctx, api.Schedule{Name: s.target, Cron: "@every 2s", Task: spec, Paused: new(true)})
	if !s.accepted(nil, err) {
		return false
	}
	s.must(s.Admin.ResumeSchedule(ctx, api.ScheduleRef{Name: s.target}))
	s.Eventually("the first firing", func() error {
		if got, err = s.Admin.Schedule(ctx, "", s.target); err == nil && got.Counts.Fired+got.Counts.Rejected == 0 {
			err = fmt.Errorf("%+v", got)
		}
		return err
	})
	s.must(nil, s.Admin.RemoveSchedule(ctx, "", s.target))
	return got.Counts.Fired > 0
}

func submitted(s *scene) bool { return s.submit(s.spec()) }
func polled(s *scene) bool    { return s.take(s.worker) }

func undoable(s *scene) bool {
	return s.prepare(func(spec *api.TaskSpec, hook json.RawMessage) { spec.Rollback, spec.SessionID = hook, s.target }) &&
		s.settle(s.helper, "complete", good).State == "completed"
}

// requeued returns a create function that has the worker end an attempt with a verdict.
func requeued(verdict string) func(*scene) bool {
	return func(s *scene) bool { return submitted(s) && polled(s) && s.settle(s.worker, verdict, "").State != "" }
}

var starts = []start{
	{name: "submit", operations: []string{"submit", "lease"}, create: submitted, obtain: polled},
	{name: "batch", obtain: polled, create: func(s *scene) bool {
		spec := s.spec()
		spec.IdempotencyKey = ""
		return s.allAccepted(s.Admin.SubmitBatch(s.t.Context(), []api.TaskSpec{spec, spec, spec}))
	}},
	{name: "submit stream", obtain: polled, create: func(s *scene) bool {
		stream := s.Admin.Submitter()
		defer stream.Close()
		return s.allAccepted(stream.Submit(s.t.Context(), []api.TaskSpec{s.spec()}))
	}},
	{name: "fleet leader", operations: []string{"distribute_work"}, obtain: polled, create: func(s *scene) bool {
		leader, err := s.Admin.StandForLeader(s.t.Context(), api.Candidacy{FleetID: "default", AgentID: "helper1", LeaseSeconds: 86400}, time.Minute)
		if !s.accepted(nil, err) {
			return false
		}
		out, err := s.Admin.Distribute(s.t.Context(), api.Distribution{FleetID: "default", AgentID: "helper1", Term: leader.Term, Tasks: []api.TaskSpec{s.spec()}})
		return s.allAccepted(out.Tasks, err)
	}},
	{name: "keyed send", operations: []string{"send_keyed", "send_keyed_batch"}, obtain: polled, create: func(s *scene) bool {
		spec := s.spec()
		spec.IdempotencyKey = ""
		return s.accepted(s.Admin.SendKeyed(s.t.Context(), api.KeyedSend{Task: spec, Key: "k", Name: "m", Value: []byte("{}")}))
	}},
	{name: "schedule", operations: []string{"put_schedule", "resume_schedule"}, obtain: polled, create: scheduled},
	{name: "triggered schedule", operations: []string{"trigger_schedule"}, obtain: polled, create: triggered},
	{name: "MCP", obtain: polled, create: func(s *scene) bool {
		return s.tool("submit_task", "task_id", `"do":"%s:%s","key":%[2]q`, action, s.target)
	}},
	{name: "A2A", obtain: polled, create: func(s *scene) bool {
		return s.post("/a2a", "TASK_STATE", `{"jsonrpc":"2.0","id":1,"method":"SendMessage","params":{"message":{"messageId":%q,"role":"ROLE_USER",`+
			`"parts":[{"text":"go"}],"metadata":{"skill":"%s:%[1]s"}},"configuration":{"returnImmediately":true}}}`, s.target, action)
	}},
	{name: "wwa", obtain: polled, create: func(s *scene) bool {
		return s.post("/wwa/v1/coordination/distribute-work", "task_id", `{"action":%q,"target":%q}`, action, s.target)
	}},
	{name: "steal request", operations: []string{"steal_work"}, create: submitted, obtain: func(s *scene) bool {
		var got struct{ Tasks []api.Lease }
		if s.Nodes[0].FetchJSON("POST", "/v1/coordination/steal-work", fmt.Sprintf(`{"agent_id":%q,"max":1}`, s.worker), &got); len(got.Tasks) > 0 {
			s.lease = got.Tasks[0]
		}
		return len(got.Tasks) > 0
	}},
	{name: "declared action", operations: []string{"declare_action"}, create: func(*scene) bool { return true },
		obtain: func(s *scene) bool { return s.declare(s.spec()) == api.DecisionGo }},
	{name: "declared action, taken over by another agent",
		create: func(s *scene) bool {
			return s.declare(s.spec()) == api.DecisionGo && s.settle(s.worker, "release", "").State == "ready"
		},
		obtain: func(s *scene) bool { s.worker = s.helper; return s.declare(s.spec()) == api.DecisionGo }},
	{name: "approval", operations: []string{"approve"}, approved: true, obtain: polled, create: func(s *scene) bool {
		spec := s.spec()
		spec.Approval = []byte(`{"approvers":1}`)
		return s.submit(spec) && s.approve()
	}},
	{name: "release", operations: []string{"release_task"}, create: requeued("release"), obtain: polled},
	{name: "suspension", operations: []string{"suspend"}, obtain: polled, create: func(s *scene) bool {
		return submitted(s) && polled(s) && s.accepted(s.Admin.Suspend(s.t.Context(), s.lease.TaskID, api.SuspendRequest{AgentID: s.worker, Epoch: s.lease.Epoch}))
	}},
	{name: "continuation", operations: []string{"continue"}, obtain: polled, create: func(s *scene) bool {
		return submitted(s) && polled(s) &&
			s.accepted(s.Admin.Continue(s.t.Context(), s.lease.TaskID, api.ContinueRequest{AgentID: s.worker, Epoch: s.lease.Epoch, Input: s.lease.Input}))
	}},
	{name: "fork", operations: []string{"fork"}, create: requeued("fail"), obtain: func(s *scene) bool {
		return s.accepted(s.Admin.Fork(s.t.Context(), s.origin, api.ForkRequest{})) && polled(s)
	}},
	{name: "child", operations: []string{"save_steps", "save_steps_batch"}, obtain: polled, create: func(s *scene) bool {
		if !s.prepare(func(parent *api.TaskSpec, _ json.RawMessage) { parent.IdempotencyKey = "" }) {
			return false
		}
		r := api.StepsRequest{AgentID: s.helper, Epoch: s.lease.Epoch, Steps: []api.StepRequest{{Name: "child", Task: new(s.spec())}}}
		page, err := s.Admin.SaveSteps(s.t.Context(), s.lease.TaskID, r)
		return s.accepted(nil, err) && page.Steps[0].State == api.StepOpen
	}},
	{name: "retry", operations: []string{"fail", "retry"}, create: requeued("fail"), obtain: func(s *scene) bool {
		return s.accepted(s.Admin.Retry(s.t.Context(), s.origin)) && polled(s)
	}},
	{name: "bulk retry", operations: []string{"bulk_tasks"}, create: requeued("fail"), obtain: func(s *scene) bool {
		return s.accepted(s.Admin.Bulk(s.t.Context(), api.TaskFilter{ID: s.origin}, api.BulkRequest{Verb: api.BulkRetry}, nil)) && polled(s)
	}},
	{name: "dependency",
		create: func(s *scene) bool {
			spec := s.spec()
			if !s.prepare(func(first *api.TaskSpec, _ json.RawMessage) { first.IdempotencyKey = "" }) {
				return false
			}
			spec.After = []string{s.origin}
			return s.submit(spec)
		},
		obtain: func(s *scene) bool { s.settle(s.helper, "complete", good); return polled(s) }},
	{name: "rollback", operations: []string{"rollback"}, create: undoable, obtain: func(s *scene) bool {
		return s.accepted(s.Admin.Rollback(s.t.Context(), s.origin, "ann", "")) && polled(s)
	}},
	{name: "session rollback", operations: []string{"rollback_session"}, create: undoable, obtain: func(s *scene) bool {
		return s.accepted(s.Admin.RollbackSession(s.t.Context(), s.target, api.SessionRollback{By: "ann"})) && polled(s)
	}},
	{name: "verify hook",
		create: func(s *scene) bool {
			return s.prepare(func(spec *api.TaskSpec, hook json.RawMessage) { spec.Guarantee, spec.Verify = "exactly_once", hook })
		},
		obtain: func(s *scene) bool { s.settle(s.helper, "unknown", ""); return polled(s) }},
	{name: "gate check",
		create: func(s *scene) bool {
			return s.prepare(func(spec *api.TaskSpec, hook json.RawMessage) { spec.Gate = fmt.Appendf(nil, `{"check":%s}`, hook) })
		},
		obtain: func(s *scene) bool { s.settle(s.helper, "complete", good); return polled(s) }},
	{name: "handoff", operations: []string{"offer_handoff", "accept_handoff"}, create: (*scene).offer, obtain: (*scene).acceptOffer},
	{name: "restore", create: submitted, obtain: func(s *scene) bool {
		s.Restore(node.RestoreConfig{Backup: s.Backup()})
		s.Register(s.worker, action+":"+s.target)
		return polled(s)
	}},
}

// finish is a way to report a result. begin starts the scene's origin task, and returns the function that reports.
type finish struct {
	name       string
	operations []string
	begin      func(*scene) (report func(result string))
	byPerson   bool // the person takes the place of a checking agent
}

// leased returns a begin function that leases a task to the worker.
func leased(report func(s *scene, result string)) func(*scene) func(string) {
	return func(s *scene) func(string) {
		if !submitted(s) || !polled(s) {
			s.t.Fatal("the task was not leased")
		}
		return func(result string) { report(s, result) }
	}
}

// lose leaves an exactly_once task with an unknown outcome.
func (s *scene) lose(verify string) {
	spec := s.spec()
	spec.Guarantee, spec.Verify = "exactly_once", []byte(verify)
	if !s.submit(spec) || !s.approve() || !polled(s) || s.settle(s.worker, "unknown", "").State != "unknown" {
		s.t.Fatal("the outcome is not unknown")
	}
}

// once submits a task with a single attempt, and returns the channel for its result and the function that reports it.
func (s *scene) once() (results chan string, report func(string)) {
	spec := s.spec()
	if json.Unmarshal([]byte(`{"retry_policy":{"max_retries":0}}`), &spec) != nil || !s.submit(spec) {
		s.t.Fatal("the task was rejected")
	}
	results = make(chan string, 1)
	return results, func(result string) {
		results <- result
		s.Eventually("the result to arrive", func() error {
			if task := s.Task(s.origin); len(task.Result) == 0 {
				return fmt.Errorf("the task is %s: %s", task.State, task.LastError)
			}
			return nil
		})
	}
}

var finishes = []finish{
	{name: "settle", operations: []string{"settle"}, begin: leased(func(s *scene, result string) { s.settle(s.worker, "complete", result) })},
	{name: "complete", operations: []string{"complete"}, begin: leased(func(s *scene, result string) {
		s.post("/v1/tasks/"+s.origin+"/complete", "", `{"agent_id":%q,"epoch":%d,"result":%s}`, s.worker, s.lease.Epoch, result)
	})},
	{name: "agent stream", operations: []string{"session"}, begin: func(s *scene) func(string) {
		results, report := s.once()
		started := make(chan bool)
		s.StartWorker(s.Admin, client.WorkConfig{Manifest: s.Manifest(s.worker, action+":"+s.target), Perform: func(context.Context, *client.Task) api.Settlement {
			close(started)
			return api.Settlement{Verdict: "complete", Result: []byte(<-results)}
		}})
		<-started
		return report
	}},
	{name: "remote agent", begin: func(s *scene) func(string) {
		results, report := s.once()
		host, started := s.NewHost(), make(chan bool)
		var url string
		url = host.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet {
				fmt.Fprintf(w, `{"name":"x","description":"x","version":"1","supportedInterfaces":[{"url":%q,"protocolBinding":"JSONRPC","protocolVersion":"1.0"}],`+
					`"skills":[{"id":"%s:%s","name":"x","description":"","tags":[]}]}`, url, action, s.target)
				return
			}
			close(started)
			fmt.Fprintf(w, `{"jsonrpc":"2.0","id":1,"result":{"task":{"id":"r","contextId":"c","status":{"state":"TASK_STATE_COMPLETED"},`+
				`"artifacts":[{"artifactId":"a","parts":[{"data":%s}]}]}}}`, <-results)
		}))
		s.must(s.Nodes[0].AllowHost(s.t.Context(), host.IP(), "ann"))
		s.Eventually("the remote agent to be added", func() error {
			_, err := s.Nodes[0].AddRemoteAgent(s.t.Context(), api.NewRemoteAgent{URL: url, AgentID: s.worker + "-remote"})
			return err
		})
		<-started
		return report
	}},
	{name: "declared action", begin: func(s *scene) func(string) {
		s.declare(s.spec())
		s.origin = s.lease.TaskID
		return func(result string) { s.settle(s.worker, "complete", result) }
	}},
	{name: "handoff", begin: func(s *scene) func(string) {
		if !s.offer() || !s.acceptOffer() {
			s.t.Fatal("the handoff failed")
		}
		return func(result string) { s.settle(s.worker, "complete", result) }
	}},
	{name: "wwa handoff", begin: func(s *scene) func(string) {
		if !s.offer() || !s.acceptOffer() {
			s.t.Fatal("the handoff failed")
		}
		return func(result string) {
			s.post("/wwa/v1/handoff/sender/complete", "", `{"status":"completed","handoff_id":%q,"results":%s}`, s.handoff, result)
		}
	}},
	{name: "late report", begin: func(s *scene) func(string) {
		s.lose(`{"person":"ann"}`)
		return func(result string) { s.settle(s.worker, "complete", result) }
	}},
	{name: "verifier", begin: func(s *scene) func(string) {
		s.Register(s.helper+"-verifier", "look:"+s.target)
		if s.lose(`{"action":"look"}`); !s.take(s.helper + "-verifier") {
			s.t.Fatal("the verifier was not asked")
		}
		return func(result string) {
			s.settle(s.helper+"-verifier", "complete", `{"happened":true,"result":`+result+`}`)
		}
	}},
	{name: "resolve", operations: []string{"resolve"}, byPerson: true, begin: func(s *scene) func(string) {
		s.lose(`{"person":"ann"}`)
		return func(result string) {
			s.accepted(s.Admin.Resolve(s.t.Context(), s.origin, api.Resolution{By: "ann", As: "completed", Evidence: "looked", Result: []byte(result)}))
		}
	}},
}
