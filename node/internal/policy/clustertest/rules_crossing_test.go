//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/server/catalog"
)

// inert lists the operations that neither create, requeue, lease nor complete a task.
var inert = []string{
	"cancel", "cancel_tree", "cancel_session", "reject", // they end a task without a result
	"start", "renew", "renew_leases", "progress", "append_log", "put_file", "save_checkpoint", "save_snapshot", "refuse_handoff", "withdraw_handoff", // the holder stays the same
	"register_agent", "deregister_agent", "heartbeat", "heartbeats", "register_identity", "rotate_identity", "revoke_identity", "register_entry",
	"declare_capabilities", "rate_agent", "claim_trust", "submit_blueprint", "report_pitfall", "send_message", "read_messages",
	"judge_task", "dismiss", // the task has already finished
	"pause_schedule", "dismiss_schedule_times", "remove_schedule", "delete_keyed",
	"create_callback",           // it writes nothing
	"declare_handlers",          // the rules see a task after its declaration is applied
	"put_limit", "remove_limit", // they only delay tasks that the rules have admitted
	"stand_for_leader", "fleet_heartbeat", "resign", "reserve", "renew_reservation", "release", "release_all",
}

// A new operation that submitters, agents or approvers may call must get a way in this package's tables, or be
// declared inert.
func TestEveryOperationIsClassified(t *testing.T) {
	classified := map[string]bool{}
	for _, name := range inert {
		classified[name] = true
	}
	for _, w := range starts {
		for _, name := range w.operations {
			classified[name] = true
		}
	}
	for _, w := range finishes {
		for _, name := range w.operations {
			classified[name] = true
		}
	}
	for _, o := range catalog.New(nil).All {
		if (o.Scope == ops.Submit || o.Scope == ops.Work || o.Scope == ops.Approve) && !classified[o.Name] {
			t.Errorf("operation %s is not classified: add it to starts, finishes or inert", o.Name)
		}
		delete(classified, o.Name)
	}
	if len(classified) > 0 {
		t.Errorf("these operations do not exist: %v", slices.Sorted(maps.Keys(classified)))
	}
}

// The controls name the action deploy, and the tasks are named Deploy.
const (
	action    = "Deploy"
	good, bad = `{"ok":true}`, `{"ok":false,"passed":false}` // a check task needs a verdict to complete
)

func pack(id, trigger, effect string) string {
	return fmt.Sprintf("pack: %s\nversion: \"1\"\nrules:\n- id: ticket\n  trigger: {verbs: [\"deploy:*\"]%s}\n"+
		"  validations: [{field: input.ticket, exists: true}]\n  %s\n  message: name the ticket\n", id, trigger, effect)
}

// scene is one cell of the table. Its target is unique, so that its agents receive no task of another cell.
type scene struct {
	*nodetest.Cluster
	t                      *testing.T
	target                 string
	worker, helper, origin string // worker performs the task under test; origin is the task that a way prepared
	lease                  api.Lease
	handoff                string
	customer, creator      string // of the tasks that a way submits
}

func newScene(t *testing.T, c *nodetest.Cluster, n int) *scene {
	s := &scene{Cluster: c, t: t, target: fmt.Sprint("t", n), worker: fmt.Sprint("worker", n), helper: fmt.Sprint("helper", n)}
	c.Register(s.worker, action+":"+s.target)
	c.Register(s.helper, "prepare:"+s.target)
	return s
}

func (s *scene) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// accepted reports whether a request succeeded. Only a control may reject it.
func (s *scene) accepted(_ any, err error) bool {
	s.t.Helper()
	if err != nil && !slices.Contains([]string{"rule_violated", "not_certified", "fleet_undeclared", "receiver_unable", "idempotency_key_missing",
		"verify_or_rollback_missing", "action_ended", "result_rejected", "paused"}, nodetest.Code(err)) {
		s.t.Fatalf("%s: %v", nodetest.Code(err), err)
	}
	return err == nil
}

// take reports whether an agent receives a task, and stores the lease.
func (s *scene) take(agent string) bool {
	s.t.Helper()
	got, err := s.Admin.Lease(s.t.Context(), api.LeaseRequest{AgentID: agent, Max: 1, WaitSeconds: 2})
	if s.must(nil, err); len(got.Tasks) > 0 {
		s.lease = got.Tasks[0]
	}
	return len(got.Tasks) > 0
}

func (s *scene) settle(agent, verdict, result string) api.SettleVerdict {
	s.t.Helper()
	v := s.Settle(agent, s.lease, api.Settlement{Verdict: verdict, Result: json.RawMessage(result), NoRetry: verdict == "fail"})
	if v.Error != nil {
		s.t.Fatal(v.Error)
	}
	return v
}

// control is a setting that stops the task under test. impose returns the function that lifts it.
type control struct {
	name       string
	impose     func(s *scene) (lift func())
	submitOnly bool // it applies to submissions only
}

func bind(fleet, name string) func(*scene) func() {
	return func(s *scene) func() {
		s.must(s.Admin.BindFleet(s.t.Context(), fleet, []string{name}, ""))
		return func() { s.must(s.Admin.BindFleet(s.t.Context(), fleet, nil, "")) }
	}
}

func record(f api.Fleet) func(*scene) func() {
	return func(s *scene) func() {
		f.FleetID = api.DefaultFleet
		s.must(s.Admin.PutFleet(s.t.Context(), f))
		return func() { s.must(nil, s.Admin.RemoveFleet(s.t.Context(), f.FleetID)) }
	}
}

func gate(g api.NamedGate) func(*scene) func() {
	return func(s *scene) func() {
		g.Name, g.Capability = "gate", "deploy:*"
		s.must(s.Admin.PutGate(s.t.Context(), g))
		return func() { s.must(nil, s.Admin.RemoveGate(s.t.Context(), g.Name)) }
	}
}

var leaseControls = []control{
	{name: "a refusing pack", impose: bind("default", "refuse@1")},
	{name: "a pack of all fleets", impose: bind("*", "refuse@1")},
	{name: "a pinned pack", impose: record(api.Fleet{PinnedPacks: []string{"refuse@1"}})},
	{name: "a default data class", impose: record(api.Fleet{PinnedPacks: []string{"personal@1"}, DefaultDataClass: "personal"})},
	{name: "a required approval", impose: bind("default", "approve@1")},
	{name: "a required guarantee", impose: bind("default", "raise@1")},
	{name: "a certificate", impose: func(s *scene) func() {
		s.must(s.Admin.SetFleetCertification(s.t.Context(), api.FleetCertification{FleetID: "default", Demands: []api.TierDemand{{Capability: "deploy:*", Tier: "certified"}}}))
		return func() { s.must(nil, s.Admin.RemoveFleetCertification(s.t.Context(), "default")) }
	}},
	{name: "autonomy", impose: func(s *scene) func() {
		s.must(s.Admin.SetAutonomy(s.t.Context(), api.Autonomy{FleetID: "default", Tier: api.LevelTrusted}))
		return func() { s.must(nil, s.Admin.RemoveAutonomy(s.t.Context(), "default")) }
	}},
	{name: "an undeclared fleet", submitOnly: true, impose: func(s *scene) func() {
		s.must(s.Admin.PutFleetSettings(s.t.Context(), api.FleetSettings{RequireDeclared: true}))
		return func() { s.must(s.Admin.PutFleetSettings(s.t.Context(), api.FleetSettings{})) }
	}},
	{name: "a pause", impose: func(s *scene) func() {
		p := api.Pause{Capability: "deploy:*"}
		s.must(s.Admin.PauseTasks(s.t.Context(), p))
		return func() { s.must(s.Admin.ResumeTasks(s.t.Context(), p)) }
	}},
}

var gateControls = []control{
	{name: "a gate's expression", impose: gate(api.NamedGate{FleetID: "default", Gate: api.Gate{Expression: "result.ok"}})},
	{name: "the schema of a gate for all fleets", impose: gate(api.NamedGate{FleetID: "*", Gate: api.Gate{Schema: []byte(`{"properties":{"ok":{"const":true}}}`)}})},
}

func putPacks(t *testing.T, c *nodetest.Cluster) {
	for _, text := range []string{pack("refuse", "", "on_violation: refuse"), pack("personal", ", data_classification: [personal]", "on_violation: refuse"),
		pack("approve", "", "on_violation: require_approval\n  approvers: 2"), pack("raise", "", "on_violation: raise_level\n  level: exactly_once")} {
		if _, err := c.Admin.PutPack(t.Context(), text, ""); err != nil {
			t.Fatal(err)
		}
	}
}

// Each way to start a task works without controls. With a control, imposed before the task is created or while
// it waits, no agent receives the task or, for a gate, a bad result does not count.
func TestEveryStartMeetsEveryControl(t *testing.T) {
	for _, w := range starts {
		t.Run(w.name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
				putPacks(t, c)
				cells := 0
				run := func(x control, late bool) (s *scene, leased bool, lift func()) {
					cells++
					if s = newScene(t, c, cells); !late {
						lift = x.impose(s)
						return s, w.create(s) && w.obtain(s), lift
					}
					if !w.create(s) {
						t.Fatal("the task was rejected without a control")
					}
					lift = x.impose(s)
					return s, w.obtain(s), lift
				}
				s, leased, _ := run(control{impose: func(*scene) func() { return nil }}, false)
				if !leased || s.settle(s.worker, "complete", bad).State != "completed" {
					t.Fatal("the task does not run without a control")
				}
				for _, late := range []bool{false, true} {
					for _, x := range leaseControls {
						if x.submitOnly && late || x.name == "autonomy" && w.approved {
							continue
						}
						_, leased, lift := run(x, late)
						if lift(); leased {
							t.Errorf("%s (imposed later: %t) did not stop the lease", x.name, late)
						}
					}
					for _, x := range gateControls {
						s, leased, lift := run(x, late)
						if !leased || s.settle(s.worker, "complete", bad).Reason == "" || s.Task(s.lease.TaskID).State == "completed" {
							t.Errorf("%s (imposed later: %t): leased %t, and the bad result was not rejected", x.name, late, leased)
						}
						lift()
					}
				}
				c.VerifyLedgers()
			})
		})
	}
}

// However a result is reported, it counts only if it passes the gates, even those created while the task ran.
func TestEveryFinishMeetsEveryGate(t *testing.T) {
	check := control{name: "a gate's check", impose: gate(api.NamedGate{Gate: api.Gate{Check: &api.Hook{Action: "prepare"}}})}
	for _, w := range finishes {
		t.Run(w.name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
				cells := 0
				for _, x := range append(gateControls, check) {
					if x.name == check.name && w.byPerson {
						continue
					}
					for _, cell := range []struct {
						late   bool
						result string
					}{{false, good}, {false, bad}, {true, good}, {true, bad}} {
						cells++
						s, lift := newScene(t, c, cells), func() {}
						if !cell.late {
							lift = x.impose(s)
						}
						report := w.begin(s)
						if cell.late {
							lift = x.impose(s)
						}
						report(cell.result)
						if x.name == check.name {
							if state := s.Task(s.origin).State; state == "completed" || !s.take(s.helper) {
								t.Fatalf("%+v: the task is %s, and no check was started", cell, state)
							}
							s.settle(s.helper, "complete", fmt.Sprint(cell.result == good))
						}
						if task := s.Task(s.origin); (task.State == "completed") != (cell.result == good) {
							t.Errorf("%s, %+v: the task is %s with %s (%s)", x.name, cell, task.State, task.Result, task.LastError)
						}
						lift()
					}
				}
				c.VerifyLedgers()
			})
		})
	}
}
