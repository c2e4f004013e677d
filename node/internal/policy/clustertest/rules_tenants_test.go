//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/policy/quality"
)

func (s *scene) fails(code string) func(any, error) {
	return func(_ any, err error) {
		s.t.Helper()
		if nodetest.Code(err) != code {
			s.t.Errorf("got %v, want %s", err, code)
		}
	}
}

func runScene(t *testing.T, o nodetest.Options, test func(*testing.T, *scene)) {
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		putPacks(t, c)
		test(t, newScene(t, c, 1))
		c.VerifyLedgers()
	})
}

// A script that uploads a built-in pack and binds the version of an earlier release still works.
func TestBindSupersededExample(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, examples := t.Context(), compliance.Examples()
		for _, text := range []string{string(examples["soc2-basics"]), string(examples["gdpr-basics"]) + "# edited\n"} {
			if _, err := c.Nodes[0].PutPack(ctx, api.PackText{Text: text}); err != nil {
				t.Fatal(err)
			}
		}
		if b, err := c.Admin.BindFleet(ctx, "default", []string{"soc2-basics@1.0.0"}, ""); err != nil || !strings.Contains(b.Warning, "bind soc2-basics@1.1.0") {
			t.Errorf("%+v, %v", b, err)
		}
		for _, name := range []string{"gdpr-basics@1.0.0", "dtac-basics@1.0.0"} {
			if _, err := c.Admin.BindFleet(ctx, "default", []string{name}, ""); nodetest.Code(err) != "rule_pack_not_found" {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

func TestFleetAdminKeepsThePlatformsPacks(t *testing.T) {
	runScene(t, nodetest.Options{Secure: true}, func(t *testing.T, s *scene) {
		ctx := t.Context()
		web, _ := s.Nodes[1].ClientAs(api.NewToken{Name: "web-admin", Roles: []string{"admin"}, FleetID: "web"})
		if b, err := s.Admin.BindFleet(ctx, "wbe", []string{"personal@1"}, ""); err != nil || !strings.Contains(b.Warning, "not declared") {
			t.Errorf("binding a misspelt fleet: %+v, %v", b, err)
		}
		s.fails("rule_pack_not_found")(s.Admin.PutFleet(ctx, api.Fleet{FleetID: "web", PinnedPacks: []string{"nosuch@1"}}))
		s.must(s.Admin.PutFleet(ctx, api.Fleet{FleetID: "web", PinnedPacks: []string{"refuse@1"}}))
		if b, err := s.Admin.BindFleet(ctx, "web", []string{"approve@1"}, ""); err != nil || b.Warning != "" || !slices.Equal(b.Inherited, []string{"refuse@1"}) {
			t.Errorf("%+v, %v", b, err)
		}
		s.fails("rule_pack_bound")(nil, s.Admin.RemovePack(ctx, "refuse@1"))
		s.fails("rule_pack_imposed")(web.BindFleet(ctx, "web", nil, ""))
		s.fails("fleet_not_yours")(web.BindFleet(ctx, "*", nil, ""))
		s.fails("fleet_not_yours")(web.SetFleetCertification(ctx, api.FleetCertification{FleetID: "web", OnlyAgent: "web-1"}))
		s.must(web.BindFleet(ctx, "web", []string{"raise@1", "approve@1"}, ""))
		s.fails("rule_pack_imposed")(web.BindFleet(ctx, "web", []string{"raise@1"}, ""))
		s.must(web.BindFleet(ctx, "web", []string{"approve@1"}, ""))
		s.must(web.BindFleet(ctx, "web", []string{"raise@1", "approve@1"}, ""))
		s.must(s.Admin.BindFleet(ctx, "web", []string{"raise@1", "approve@1"}, "")) // imposes both
		s.fails("rule_pack_imposed")(web.BindFleet(ctx, "web", []string{"approve@1"}, ""))
		s.fails("rule_violated")(web.Submit(ctx, s.spec()))

		s.must(s.Admin.BindFleet(ctx, "pay", []string{"raise@1"}, ""))
		page, err := web.Packs(ctx)
		var got []string
		for _, p := range page.Packs {
			got = append(got, fmt.Sprint(p.Name, p.Fleets, p.PinnedIn))
		}
		if want := "[approve@1[web] [] raise@1[web] [] refuse@1[] [web]]"; err != nil || fmt.Sprint(got) != want {
			t.Errorf("the fleet's packs are %v (%v), want %s", got, err, want)
		}
		s.fails("rule_pack_not_found")(web.Pack(ctx, "personal@1"))
	})
}

func TestFleetAdminManagesOnlyItsOwnGates(t *testing.T) {
	runScene(t, nodetest.Options{Secure: true}, func(t *testing.T, s *scene) {
		ctx := t.Context()
		web, _ := s.Nodes[1].ClientAs(api.NewToken{Name: "web-admin", Roles: []string{"admin"}, FleetID: "web"})
		named := func(name, fleet string) api.NamedGate {
			return api.NamedGate{Name: name, FleetID: fleet, Gate: api.Gate{Expression: "result.ok"}}
		}
		for name, fleet := range map[string]string{"all": "*", "imposed": "web", "other": "pay"} {
			s.must(s.Admin.PutGate(ctx, named(name, fleet)))
			s.fails("gate_not_yours")(web.PutGate(ctx, named(name, "")))
		}
		s.fails("gate_not_yours")(nil, web.RemoveGate(ctx, "imposed"))
		s.fails("gate_not_found")(nil, web.RemoveGate(ctx, "other"))
		s.fails("gate_not_found")(web.Submit(ctx, api.TaskSpec{Action: "a", Target: "b", Gate: []byte(`{"gates":["other"]}`)}))
		s.fails("fleet_not_yours")(web.PutGate(ctx, named("mine", "*")))
		s.must(web.PutGate(ctx, named("mine", "")))
		list, err := web.Gates(ctx)
		var got []string
		for _, g := range list.Gates {
			got = append(got, fmt.Sprint(g.Name, " ", g.FleetID, " ", g.FleetManaged))
		}
		if want := "[all * false imposed web false mine web true]"; err != nil || fmt.Sprint(got) != want {
			t.Errorf("the fleet's gates are %v (%v), want %s", got, err, want)
		}
		for i := 1; i < quality.MaxFleetGates; i++ {
			s.must(web.PutGate(ctx, named(fmt.Sprint("more", i), "")))
		}
		s.fails("invalid_gate")(web.PutGate(ctx, named("excess", "")))
		s.must(web.PutGate(ctx, api.NamedGate{Name: "mine", Gate: api.Gate{Expression: "true"}}))
		s.must(nil, web.RemoveGate(ctx, "mine"))
	})
}

func TestAutoApprovalIsReplicated(t *testing.T) {
	first := true
	o := nodetest.Options{Config: func(c *node.Config) {
		if first {
			c.AutoApprove, first = []string{"other:*"}, false
		}
	}}
	runScene(t, o, func(t *testing.T, s *scene) {
		ctx := t.Context()
		s.fails("invalid_fleet")(s.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay", AutoApprove: []string{"pa*:*"}}))
		s.must(s.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay", AutoApprove: []string{"pay:*"}}))
		s.must(s.Admin.PutFleet(ctx, api.Fleet{FleetID: "*", AutoApprove: []string{"mail:*"}}))
		for _, n := range s.Nodes {
			for task, want := range map[[2]string]string{{"pay", "pay"}: "ready", {"pay", "Pay"}: "awaiting_approval", {"web", "pay"}: "awaiting_approval", {"web", "mail"}: "ready"} {
				id := n.MustSubmit(api.TaskSpec{FleetID: task[0], Action: task[1], Target: "x", Guarantee: "exactly_once", IdempotencyKey: n.ID + task[1], Verify: []byte(`{"person":"*"}`)})
				if got := s.Task(id).State; got != want {
					t.Errorf("%v on %s is %s, want %s", task, n.ID, got, want)
				}
			}
		}
		d, err := s.Admin.Doctor(ctx)
		if err != nil || !slices.ContainsFunc(d.Checks, func(c api.DoctorCheck) bool { return c.Name == "auto-approval" && c.Status == "warn" }) {
			t.Errorf("doctor does not report the differing flags: %+v, %v", d, err)
		}
	})
}

func TestQueuedTasksMeetTheCurrentAutoApproval(t *testing.T) {
	runScene(t, nodetest.Options{}, func(t *testing.T, s *scene) {
		leaseControls[7].impose(s)
		approve := record(api.Fleet{AutoApprove: []string{action + ":*"}})
		revoke := approve(s)
		submitted(s)
		if revoke(); polled(s) {
			t.Fatal("an untrusted agent received a task that is no longer auto-approved")
		}
		if approve(s); !polled(s) {
			t.Error("an untrusted agent did not receive an auto-approved task")
		}
	})
}

func TestApprovingTokenCannotPerformTheTask(t *testing.T) {
	runScene(t, nodetest.Options{Secure: true}, func(t *testing.T, s *scene) {
		ctx := t.Context()
		both, _ := s.Follower(1).ClientAs(api.NewToken{Name: "both", Roles: []string{"agent", "approver"}})
		s.must(both.Register(ctx, s.Manifest("puppet", action+":"+s.target)))
		spec := s.spec()
		spec.Approval = []byte(`{"approvers":1}`)
		s.submit(spec)
		s.must(both.Approve(ctx, s.origin, api.Judgement{}))
		began := time.Now()
		if got, err := both.Lease(ctx, api.LeaseRequest{AgentID: "puppet", WaitSeconds: 5}); err != nil || len(got.Tasks) > 0 || time.Since(began) < 5*time.Second {
			t.Fatalf("after %s: %+v, %v", time.Since(began), got, err)
		}
		stop := s.StartWorker(both, client.WorkConfig{Manifest: s.Manifest("streamed", action+":"+s.target), Perform: func(context.Context, *client.Task) api.Settlement {
			t.Error("the task reached the approver's agent over a stream")
			return api.Settlement{Verdict: "release"}
		}})
		s.Advance(5 * time.Second)
		_ = stop() // it reports the cancellation
		if !polled(s) || s.lease.Attempt != 1 {
			t.Fatalf("another agent got %+v", s.lease)
		}
		v, err := both.Settle(ctx, s.worker, []api.Settlement{{TaskID: s.origin, Epoch: s.lease.Epoch, Verdict: "complete"}})
		if err != nil || v[0].Error == nil || v[0].Error.Code != "self_approval" {
			t.Fatalf("completing with another agent's lease: %+v, %v", v, err)
		}
		h, err := s.Admin.Offer(ctx, api.Offer{TaskID: s.origin, AgentID: s.worker, Epoch: s.lease.Epoch, ToAgent: "puppet"})
		s.must(nil, err)
		s.fails("self_approval")(both.AcceptHandoff(ctx, h.HandoffID, api.HandoffReply{AgentID: "puppet"}))

		spec.IdempotencyKey = "action"
		s.declare(spec)
		s.must(both.Approve(ctx, s.lease.TaskID, api.Judgement{}))
		s.fails("self_approval")(both.Declare(ctx, api.ActionRequest{AgentID: "puppet", TaskSpec: spec}))
		if got := s.declare(spec); got != api.DecisionGo {
			t.Errorf("the action's own agent is told %s", got)
		}
	})
}

// A task that a later rule holds runs once it is approved. For a hook, the original submitter cannot approve.
func TestHeldTasksRunAfterApproval(t *testing.T) {
	for _, w := range starts {
		if !slices.Contains([]string{"release", "rollback", "gate check"}, w.name) {
			continue
		}
		runScene(t, nodetest.Options{}, func(t *testing.T, s *scene) {
			ctx := t.Context()
			w.create(s)
			before := s.lease
			bind("default", "approve@1")(s)
			w.obtain(s)
			page, err := s.Admin.Tasks(ctx, api.TaskFilter{States: []string{"awaiting_approval"}})
			if err != nil || len(page.Tasks) != 1 {
				t.Fatalf("%s: %+v, %v", w.name, page, err)
			}
			id := page.Tasks[0].TaskID
			s.fails("self_approval")(s.Admin.Approve(ctx, id, api.Judgement{By: s.Task(s.origin).SubmittedBy}))
			for _, by := range []string{"ann", "ben"} {
				if polled(s) {
					t.Fatalf("%s: leased before %s approved", w.name, by)
				}
				s.must(s.Admin.Approve(ctx, id, api.Judgement{By: by}))
			}
			if !polled(s) || id == before.TaskID && s.lease.Epoch <= before.Epoch || s.settle(s.worker, "complete", "true").State != "completed" {
				t.Errorf("%s: %+v", w.name, s.Task(id))
			}
		})
	}
}

func TestEveryCheckRunsAndNoAuthorChecks(t *testing.T) {
	runScene(t, nodetest.Options{Nodes: 1}, func(t *testing.T, s *scene) {
		put := func(from, to int) {
			for i := from; i < to; i++ {
				s.must(s.Admin.PutGate(t.Context(), api.NamedGate{Name: fmt.Sprint("g", i), Gate: api.Gate{Check: &api.Hook{Action: action}}}))
			}
		}
		put(0, ledger.MaxChainedChecks)
		s.offer()
		s.acceptOffer()
		s.settle(s.worker, "complete", good)
		if s.take(s.helper+"-sender") || polled(s) {
			t.Fatal("an author of the result received its check")
		}
		s.Register("reviewer", action+":"+s.target)
		for i := range ledger.MaxChainedChecks {
			if state := s.Task(s.origin).State; state == "completed" || !s.take("reviewer") {
				t.Fatalf("after %d checks the task is %s", i, state)
			}
			s.settle("reviewer", "complete", "true")
		}
		s.AwaitState(s.origin, "completed")
		put(ledger.MaxChainedChecks, ledger.MaxChainedChecks+1)
		if !s.submit(api.TaskSpec{Action: action, Target: s.target}) || !polled(s) || !strings.Contains(s.settle(s.worker, "complete", good).Reason, "the limit is 64") {
			t.Error("a result with too many checks was not rejected")
		}
	})
}

func TestAgentCannotResolveItsRejectedResult(t *testing.T) {
	runScene(t, nodetest.Options{Nodes: 1}, func(t *testing.T, s *scene) {
		gateControls[0].impose(s)
		s.lose(`{"person":"*"}`)
		s.settle(s.worker, "complete", bad)
		s.fails("self_approval")(s.Admin.Resolve(t.Context(), s.origin, api.Resolution{By: s.worker, As: "completed", Evidence: "trust me"}))
		s.must(s.Admin.Resolve(t.Context(), s.origin, api.Resolution{By: "ann", As: "completed", Evidence: "looked"}))
	})
}

func TestControlsAreExplained(t *testing.T) {
	runScene(t, nodetest.Options{}, func(t *testing.T, s *scene) {
		record(api.Fleet{PinnedPacks: []string{"approve@1"}, DefaultDataClass: "internal"})(s)
		for _, x := range []control{leaseControls[6], leaseControls[7], gateControls[0]} {
			x.impose(s)
		}
		summary := func(list []api.Control) (out string) {
			for _, c := range list {
				out += fmt.Sprintf("%s %s: %s; ", c.Control, c.Name, c.Verdict)
			}
			return out
		}
		want := "fleet default: pass; data_class internal: pass; rule approve@1/ticket: require_approval; approval : require_approval; " +
			"certificate certified: pending; autonomy trusted: pass; gate gate: pending; "
		d, err := s.Admin.Validate(t.Context(), api.ComplianceRequest{Task: s.spec()})
		if err != nil || summary(d.Controls) != want || d.Decision != "require_approval" {
			t.Errorf("validate: %s, %s (%v), want %s", d.Decision, summary(d.Controls), err, want)
		}
		if d, err = s.Admin.Validate(t.Context(), api.ComplianceRequest{Task: s.spec(), AgentID: s.worker}); err != nil || d.Decision != "refuse" {
			t.Errorf("validate for an agent without the certificate: %+v, %v", d, err)
		}
		submitted(s)
		if w, err := s.Admin.Why(t.Context(), s.origin); err != nil || summary(w.Controls) != want {
			t.Errorf("why: %s (%v), want %s", summary(w.Controls), err, want)
		}
	})
}
