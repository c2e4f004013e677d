package scenarios

import (
	"maps"
	"net/http"
	"strings"
	"sync"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// gatedRequest is a request that needs a ledger format.
type gatedRequest struct {
	plainRequest
	format uint8
}

// heldFormat sends a request for each feature of formats 8 and 9 while an older format is held, and again after the
// upgrade. A node that accepted it early would drop the new field, or store what an older release cannot read.
func (s *scenario) heldFormat() {
	task := s.submit("plain", unserved)
	requests := s.newFeatures(task)
	afterUpgrade := func() {}
	if held := s.load.cfg.HeldFormat(); held != 0 {
		if held == ledger.Format8 {
			afterUpgrade = s.expectFormat8Rules()
		}
		all := s.newOperations(task)
		maps.Copy(all, requests)
		maps.DeleteFunc(all, func(_ string, r gatedRequest) bool { return r.format <= held })
		s.expectFormatRefusals(all)
		if held < ledger.Format8 {
			s.expectDroppedPatch()
		}
		if s.load.cfg.Secure && held >= ledger.Format7 {
			s.expectRefusedCustomer()
		}
	}
	s.awaitNewestFormat()
	for feature, request := range requests {
		s.eventually(feature+" after the upgrade", func() any { return s.sendPlain(request.plainRequest).code }, accepted)
	}
	afterUpgrade()
	for _, t := range s.list(api.TaskFilter{}) {
		s.cancel(t.TaskID)
	}
}

func (s *scenario) expectFormatRefusals(requests map[string]gatedRequest) {
	var senders sync.WaitGroup // a node waits for the format before it refuses
	for feature, request := range requests {
		senders.Go(func() {
			defer s.recoverAbort()
			code := s.sendPlain(request.plainRequest).code
			if s.load.cfg.HeldFormat() != 0 {
				s.expect(feature+" under a held format", code, upgradeNotFinished)
			}
		})
	}
	senders.Wait()
}

// expectDroppedPatch completes a task with an output patch. The outcome matters more, so the patch is no reason to refuse it.
func (s *scenario) expectDroppedPatch() {
	s.serve(func(a *attempt) any {
		outcome := api.Settlement{TaskID: a.TaskID, Epoch: a.Epoch, Verdict: api.VerdictComplete, Result: jsonOf("result"), OutputPatch: "patch"}
		// The SDK would repeat a refused settlement until the upgrade.
		request := s.gated(ledger.Format8, http.MethodPost, "/v1/leases/settle", map[string]any{"agent_id": a.agent, "outcomes": []api.Settlement{outcome}})
		s.expect("a settlement waits for the upgrade", strings.Contains(s.sendPlain(request.plainRequest).body, upgradeNotFinished), false)
		check(errLeaseEnded)
		return nil
	})
	patch := s.await(s.submit("patched"), "completed").OutputPatch
	if s.load.cfg.HeldFormat() != 0 {
		s.expect("an output patch under a held format", patch, "")
	}
}

// expectFormat8Rules runs two workflows that format 9 treats differently. A replica of the earlier release would diverge from
// one that applied the new rules early. Call the function that it returns after the upgrade.
func (s *scenario) expectFormat8Rules() (afterUpgrade func()) {
	s.allowEffects()
	s.serve(func(a *attempt) any {
		switch a.Target {
		case "order":
			a.saveUndo("pay")
			payment := a.payment("pay", "account")
			payment.Task.IdempotencyKey = "payment"
			a.wait(payment)
			a.wait(signalStep("never#1"))
		case "rewound":
			a.value(jobTicket)
			a.value(job)
			a.fail("broken")
		}
		return true
	})
	order := s.submit("order")
	predatesUpgrade := s.load.cfg.HeldFormat() != 0
	s.expectKeptTicket()
	return func() {
		s.awaitStep(order, "never#1")
		s.cancel(order)
		s.await(order, "rolled_back")
		for _, undo := range s.list(api.TaskFilter{Target: "undo-pay"}) {
			if predatesUpgrade { // a lost history can have used the earlier key
				s.expect("the undo's key has the ID of a workflow from format 8", strings.Contains(undo.IdempotencyKey, order), true)
			}
		}
	}
}

// expectKeptTicket forks and retries a workflow from its job. Before format 9, the step of a callback's ticket is an
// ordinary one, which stays because it precedes the job.
func (s *scenario) expectKeptTicket() {
	id := s.submit("rewound")
	s.await(id, "failed")
	s.await(must(s.admin.Fork(s.ctx, id, api.ForkRequest{FromStep: job, Key: "fork"})).TaskID, "failed")
	must(s.admin.RetryFrom(s.ctx, id, job))
	s.await(id, "failed")
	if s.load.cfg.HeldFormat() != 0 {
		s.expect("the values of a ticket's step under format 8", s.runsOf("rewound/"+jobTicket), []int{1})
	}
}

// expectRefusedCustomer sends a proxied call that names a customer, whose costs the ledger cannot record yet.
func (s *scenario) expectRefusedCustomer() {
	credential := must(s.admin.PutCredential(s.ctx, s.credential("early"))).Name
	request := s.backend("web", api.RoleAgent, api.RoleSubmitter).naming("ann").request(credential+chatPath, chat("ann", ""))
	request.final = upgradeNotFinished
	code := s.sendPlain(request).code
	for code != upgradeNotFinished && code != accepted && s.load.cfg.HeldFormat() != 0 { // the node may not know the credential or the token yet
		s.sleep(pollInterval)
		code = s.sendPlain(request).code
	}
	if s.load.cfg.HeldFormat() != 0 {
		s.expect("a call that names a customer under a held format", code, upgradeNotFinished)
	}
}

func (s *scenario) gated(format uint8, method, path string, body any) gatedRequest {
	r := plainRequest{method: method, path: path, header: s.adminHeader(), final: upgradeNotFinished}
	if body != nil {
		r.body = text(jsonOf(body))
	}
	return gatedRequest{r, format}
}

// newFeatures returns requests that need format 8 or 9, and that can be repeated in any order.
func (s *scenario) newFeatures(task string) map[string]gatedRequest {
	request := func(method, path string, body any) gatedRequest { return s.gated(ledger.Format9, method, path, body) }
	retention := api.Retention{TasksMillis: day.Milliseconds(), KeysMillis: day.Milliseconds(), ExtensionMillis: new(day.Milliseconds())}
	requests := map[string]gatedRequest{
		"a task's customer":          request(http.MethodPost, "/v1/tasks", s.spec("named", unserved, forCustomer("ann"))),
		"the filter customer":        request(http.MethodGet, "/v1/tasks?customer=ann&fleet_id="+s.fleet, nil),
		"the filter no_parent":       request(http.MethodGet, "/v1/tasks?no_parent=true&fleet_id="+s.fleet, nil),
		"costs by customer":          request(http.MethodGet, "/v1/costs?by=customer&fleet_id="+s.fleet, nil),
		"a budget for each customer": request(http.MethodPut, "/v1/budgets/"+s.fleet, api.Budget{FleetID: s.fleet, EachCustomer: true, Calls: 1}),
		"an extension of retention":  request(http.MethodPut, "/v1/fleets/"+s.fleet+"/retention", retention),
		"a progress ticket":          request(http.MethodPost, "/v1/tasks/"+task+"/tickets", api.TicketRequest{Scope: api.TicketScopeProgress}),
	}
	if s.load.cfg.Secure {
		credential := s.credential("model", "mock=0/1000 ultrafast=0/6000")
		requests["a price option"] = s.gated(ledger.Format8, http.MethodPut, "/v1/credentials/"+credential.Name, credential)
	}
	return requests
}

// newOperations returns requests that need format 8 or 9, and also a lease, a record or a restore that this script
// lacks. A node checks the format first. Other scripts use these operations after the upgrade.
func (s *scenario) newOperations(task string) map[string]gatedRequest {
	post := func(format uint8, path string, body any) gatedRequest {
		return s.gated(format, http.MethodPost, path, body)
	}
	return map[string]gatedRequest{
		"a callback":                         post(ledger.Format9, "/v1/tasks/"+task+"/callbacks", api.CallbackRequest{AgentID: s.fleet, Epoch: 1, Name: job}),
		"a revision":                         post(ledger.Format9, "/v1/tasks/"+task+"/steps", api.StepsRequest{AgentID: s.fleet, Epoch: 1, Revision: 1}),
		"a customer's override":              s.gated(ledger.Format9, http.MethodDelete, "/v1/budgets/"+s.fleet+"/customers/ann", nil),
		"the end of the verification period": post(ledger.Format9, "/v1/cluster/verification/end", struct{}{}),
		"a dismissal of scheduled times":     post(ledger.Format8, "/v1/schedules/missing/dismiss", api.ScheduleRef{FleetID: s.fleet}),
	}
}
