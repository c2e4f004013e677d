//go:build integration

package clustertest_test

import (
	"encoding/json"
	"errors"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// descents adds to starts the ways in which a task descends from another without an operation of their own.
var descents = []start{
	{name: "named parent", obtain: polled, create: func(s *scene) bool {
		spec := s.spec()
		spec.ParentTaskID = spec.CreatorTaskID
		spec.CreatorTaskID = ""
		return s.submit(spec)
	}},
	{name: "through another fleet", obtain: polled, create: func(s *scene) bool {
		between := s.Submit(api.TaskSpec{FleetID: "tools", Action: "relay", Target: "it", CreatorTaskID: s.creator})
		if customer := s.Task(between).Customer; customer != "" {
			s.t.Errorf("the task of another fleet has the customer %q, want none", customer)
		}
		spec := s.spec()
		spec.CreatorTaskID = between
		return s.submit(spec)
	}},
	{name: "through a deleted task of a third fleet", obtain: polled, create: func(s *scene) bool {
		first := s.Submit(api.TaskSpec{FleetID: "tools", Action: "relay", Target: "it", CreatorTaskID: s.creator})
		spec := s.spec()
		spec.CreatorTaskID = s.Submit(api.TaskSpec{FleetID: "search", Action: "relay", Target: "it", CreatorTaskID: first})
		s.evict(spec.CreatorTaskID)
		return s.submit(spec)
	}},
	{name: "child that names nothing", obtain: polled, create: func(s *scene) bool {
		return s.saveStep(api.StepRequest{Name: "child", Task: &api.TaskSpec{Action: action, Target: s.target}})
	}},
	{name: "effect", obtain: polled, create: func(s *scene) bool {
		effect := api.TaskSpec{Action: action, Target: s.target, Guarantee: "exactly_once", Verify: json.RawMessage(`{"person":"ann"}`)}
		return s.saveStep(api.StepRequest{Name: "effect", Task: &effect}) && s.approveWaiting()
	}},
	{name: "undo step", obtain: polled, create: func(s *scene) bool {
		undo := api.StepRequest{Name: "book" + api.UndoSuffix, Undo: true, Task: &api.TaskSpec{Action: action, Target: s.target}}
		return s.saveStep(undo, api.StepRequest{Name: "book", Value: json.RawMessage("1")}) && s.settle(s.helper, "fail", "").State != ""
	}},
	{name: "automatic session rollback", obtain: polled, create: func(s *scene) bool {
		return undoable(s) && s.prepare(func(last *api.TaskSpec, _ json.RawMessage) {
			last.IdempotencyKey = ""
			last.SessionID = s.target
			last.Rollback = json.RawMessage(`{"on_failure":"session"}`)
		}) && s.settle(s.helper, "fail", "").State != ""
	}},
}

// saveStep has the helper save steps of a new task.
func (s *scene) saveStep(steps ...api.StepRequest) bool {
	if !s.prepare(func(*api.TaskSpec, json.RawMessage) {}) {
		return false
	}
	return s.accepted(s.Admin.SaveSteps(s.t.Context(), s.lease.TaskID, api.StepsRequest{AgentID: s.helper, Epoch: s.lease.Epoch, Steps: steps}))
}

// approveWaiting approves the scene's task once it has been created.
func (s *scene) approveWaiting() bool {
	s.Eventually("the task to await approval", func() error {
		waiting := s.list(api.TaskFilter{Action: action, Target: s.target})
		if len(waiting) == 0 {
			return errors.New("no task")
		}
		s.origin = waiting[0].TaskID
		return nil
	})
	return s.Task(s.origin).State != "awaiting_approval" || s.approve()
}

func (s *scene) list(f api.TaskFilter) []api.Task {
	s.t.Helper()
	f.FleetID = api.DefaultFleet
	page, err := s.Nodes[0].Tasks(s.t.Context(), f)
	s.must(nil, err)
	return page.Tasks
}

// evict deletes a task as retention does.
func (s *scene) evict(text string) {
	s.t.Helper()
	s.must(s.Admin.Cancel(s.t.Context(), text, ""))
	id, err := ledger.ParseTaskID(text)
	s.must(nil, err)
	router := s.Nodes[0].Router()
	evict := &task.EvictSettled{BeforeMillis: router.LedgerMillis() + 1000, IDs: []ledger.TaskID{id}}
	s.must(nil, router.Do(s.t.Context(), id.Shard(), []ledger.Command{evict})[0].Err)
	s.ExpectCode("task_not_found", nodetest.Err(s.Admin.Task(s.t.Context(), text, 0)))
}

// Every task that a way creates has the customer of its root, and is listed under it. TestEveryOperationIsClassified
// keeps a new operation from missing this table.
func TestEveryStartKeepsTheCustomer(t *testing.T) {
	for _, w := range slices.Concat(starts, descents) {
		t.Run(w.name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
				for i, customer := range []string{"of a stored root", "of a deleted root"} {
					s := newScene(t, c, i+1)
					earlier := s.list(api.TaskFilter{})
					s.creator = c.Submit(api.TaskSpec{Action: "run", Target: "root", Customer: customer})
					if i > 0 {
						s.evict(s.creator)
					}
					// A message inherits none, but a handler may name its own. A link states its copy's.
					if slices.Contains(w.operations, "send_keyed") || slices.Contains(w.operations, "link_exchange") {
						s.customer = customer
					}
					if !w.create(s) || !w.obtain(s) {
						t.Fatalf("%s: the task did not start", customer)
					}
					s.checkCustomer(customer, earlier)
				}
				c.VerifyLedgers()
			})
		})
	}
}

// checkCustomer checks the scene's lease, and all tasks but the earlier ones.
func (s *scene) checkCustomer(customer string, earlier []api.Task) {
	s.t.Helper()
	has := func(list []api.Task, id string) bool {
		return slices.ContainsFunc(list, func(x api.Task) bool { return x.TaskID == id })
	}
	listed, runs := s.list(api.TaskFilter{Customer: &customer}), s.list(api.TaskFilter{Customer: &customer, NoParent: true})
	isAction := s.lease.Action == "" // it has a verdict instead of a lease
	if !has(listed, s.lease.TaskID) || !isAction && s.lease.Customer != customer {
		s.t.Errorf("the lease %+v lacks the customer %q, or its task is not listed", s.lease, customer)
	}
	for _, x := range s.list(api.TaskFilter{}) {
		hasRoot := x.SubmittedBy != "ann" && x.Action != api.CarrierAction // unlike an operator's session rollback
		want := hasRoot && !has(earlier, x.TaskID)
		if (x.Customer == customer) != want || has(listed, x.TaskID) != want {
			s.t.Errorf("%s:%s has the customer %q, listed: %t; want %q: %t", x.Action, x.Target, x.Customer, has(listed, x.TaskID), customer, want)
		}
		if isRun := want && x.ParentTaskID == ""; has(runs, x.TaskID) != isRun {
			s.t.Errorf("%s:%s with the parent %q: listed with no_parent: %t", x.Action, x.Target, x.ParentTaskID, !isRun)
		}
	}
}

// A holder whose token has only the role agent names nothing, and its tasks still get its customer.
func TestEveryCreationRouteKeepsTheCustomer(t *testing.T) {
	for name, create := range creationRoutes {
		t.Run(name, func(t *testing.T) {
			inTeam(t, func(w *team) {
				want := "cus_81"
				if name == "message to a key" { // customers may share the key
					want = ""
				}
				if got := w.Task(create(w.claimTaskOf("cus_81"), w.spec("part"))).Customer; got != want {
					w.t.Errorf("the customer is %q, want %q", got, want)
				}
			})
		})
	}
}

func (w *team) claimTaskOf(customer string) holder {
	root := w.submit(w.ann, api.TaskSpec{Action: "job", Target: "it", Customer: customer})
	token := w.Token(api.NewToken{Name: "models", Roles: []string{api.RoleAgent}, FleetID: "pay"})
	h := holder{attempt{w: w, cl: w.Nodes[0].ClientWith(token), agent: "model"}, token}
	h.tool("claim_task", `"me":"model","can":["job:*"],"wait":5`)
	h.Lease = new(w.Task(root)).AsLease()
	return h
}

func TestUnknownCreatorEscapesNoCustomerBudget(t *testing.T) {
	inTeam(t, func(w *team) {
		h := w.claimTaskOf("cus_81")
		w.submit(w.ann, api.TaskSpec{Action: "job", Target: "it", Customer: "cus_82"})
		h.tool("claim_task", `"me":"second","can":["job:*"],"wait":5`)
		if got := w.Task(h.tool("submit_task", toolArguments(w.spec("part")))).Customer; got != "" {
			w.t.Errorf("without a budget: the customer is %q, want no guess", got)
		}
		w.ok(w.Admin.PutBudget(w.t.Context(), api.Budget{Name: "plans", FleetID: "pay", EachCustomer: true, Calls: 5}))
		if got := h.tool("submit_task", toolArguments(w.spec("part"))); got != "creator_ambiguous" {
			w.t.Errorf("under a customer budget: got %s, want creator_ambiguous", got)
		}
		if got := w.Task(h.tool("submit_task", toolArguments(w.spec("part"))+`,"me":"second"`)).Customer; got != "cus_82" {
			w.t.Errorf("by the agent's name: the customer is %q, want cus_82", got)
		}
	})
}
