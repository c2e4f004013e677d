package scenarios

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/quorate/quorate/node/api"
)

func forCustomer(name string) func(*api.TaskSpec) { return func(t *api.TaskSpec) { t.Customer = name } }

// customerTree lets a customer's workflow cause tasks in every way. Each must be listed under that customer.
func (s *scenario) customerTree() {
	s.serve(func(a *attempt) any {
		switch a.Target {
		case "main":
			a.saveUndo("work")
			a.value("work")
			a.wait(a.child("child"))
			s.submit("submitted", func(t *api.TaskSpec) { t.CreatorTaskID = a.TaskID })
			a.wait(signalStep("end#1"))
		case "child":
			a.wait(a.child("grandchild"))
		case "nightly":
			report := a.child("report")
			report.Task.Customer = "bob"
			return a.wait(report).Value
		case "forked":
			a.value("work")
		}
		return a.Customer
	})
	id := s.submit("main", forCustomer("ann"))
	s.awaitResult(s.submit("nightly"), "bob")
	original := s.submit("forked", forCustomer("ann"))
	s.await(original, "completed")
	s.awaitResult(must(s.admin.Fork(s.ctx, original, api.ForkRequest{FromStep: "work", Key: "fork"})).TaskID, "ann")
	s.awaitStep(id, "end#1")

	inOtherFleet := func(t *api.TaskSpec) { t.FleetID = s.fleet + ".other" }
	abroad := s.submit("abroad", unserved, childOf(id), inOtherFleet)
	farther := s.submit("farther", unserved, childOf(abroad), inOtherFleet, forCustomer("carl"))
	farthest := s.submit("farthest", unserved, childOf(farther), inOtherFleet)
	s.expect("the customers in another fleet", []string{s.task(abroad).Customer, s.task(farthest).Customer}, []string{"", "carl"})
	s.awaitResult(s.submit("returned", childOf(farthest)), "ann")
	for _, descendant := range []string{farthest, farther, abroad} {
		s.cancel(descendant)
	}
	s.expectRefusal("another customer's child", s.trySubmit("foreign", childOf(id), forCustomer("bob")), "customer_differs")
	s.awaitResult(s.submit("named", childOf(id), forCustomer("ann")), "ann")
	s.cancel(id)
	s.await(id, "rolled_back")
	for filter, want := range map[*api.TaskFilter]string{
		{Customer: new("ann")}:                 "[child forked forked grandchild main named returned submitted undo-work]",
		{Customer: new("ann"), NoParent: true}: "[forked forked main submitted]",
		{Customer: new("bob")}:                 "[report]",
		{Customer: new("an")}:                  "[]",
	} {
		list := func() any { return s.targets(*filter) }
		s.expect("the tasks of "+*filter.Customer, list(), want)
		s.keep("the tasks of "+*filter.Customer, list)
	}
}

// customerKeys repeats keys for other customers, and then cancels the tasks of one customer.
func (s *scenario) customerKeys() {
	ann := s.submit("ann", unserved, forCustomer("ann"))
	bob := s.submit("bob", unserved, forCustomer("bob"))
	nobody := s.submit("nobody", unserved)
	s.expect("a key for the same customer", s.submit("ann", unserved, forCustomer("ann")), ann)
	s.expect("a customer's key without a customer", s.submit("ann", unserved), ann)
	s.expect("a key from before customers were named", s.submit("nobody", unserved, forCustomer("ann")), nobody)
	foreign := func() any { return codeOf(s.trySubmit("ann", unserved, forCustomer("bob"))) }
	s.expect("another customer's key", foreign(), "customer_differs")
	longest := s.randomText(api.MaxCustomerBytes)
	long := s.submit("long", unserved, forCustomer(longest))
	s.expect("the longest customer", s.task(long).Customer, longest)
	s.expect("a longer customer is accepted", s.trySubmit("longer", unserved, forCustomer(longest+"x")) == nil, false)
	cancel := func(customer *string) error {
		return errOf(s.admin.Bulk(s.ctx, api.TaskFilter{FleetID: s.fleet, Action: "unserved", Customer: customer}, api.BulkRequest{Verb: api.BulkCancel}, nil))
	}
	s.expect("an empty customer is accepted as a filter", cancel(new("")) == nil, false)
	check(cancel(new("ann")))
	s.expect("the states", s.states(ann, bob, nobody, long), "cancelled ready ready ready")
	check(cancel(nil))
	s.expect("another customer's key after its task's end", foreign(), "customer_differs")
	s.keep("another customer's key", foreign)
}

// customerKeyed sends the messages of several customers to one key. Its state lists each run's message and customer.
func (s *scenario) customerKeyed() {
	s.serve(func(a *attempt) any {
		var state []string
		if len(a.Input) > 0 {
			check(json.Unmarshal(a.Input, &state))
		}
		var message string
		check(json.Unmarshal(a.wait(signalStep("message#1")).Value, &message))
		return append(state, message+":"+a.Customer)
	})
	key := api.KeyRef{FleetID: s.fleet, Capability: action + ":chat", Key: "room"}
	send := func(message string, options ...func(*api.TaskSpec)) error {
		run := s.spec("chat", options...)
		run.IdempotencyKey = ""
		return errOf(s.admin.SendKeyed(s.ctx, api.KeyedSend{Task: run, Key: key.Key, Name: "message", Value: jsonOf(message), IdempotencyKey: message}))
	}
	state := func() any {
		k := must(s.admin.KeyedState(s.ctx, key))
		return text(k.State) + k.OpenTaskID
	}
	bobs := s.submit("sender", unserved, forCustomer("bob"))
	check(send("a", func(t *api.TaskSpec) { t.CreatorTaskID = bobs }))
	s.eventually("the state after a message from a customer's task", state, `["a:"]`)
	check(send("b", forCustomer("ann")))
	check(send("c"))
	s.expectRefusal("another customer's message", send("d", forCustomer("bob")), "customer_differs")
	s.expectRefusal("another customer's repetition", send("b", forCustomer("bob")), "customer_differs")
	s.eventually("the state", state, `["a:","b:ann","c:ann"]`)
	s.expectRefusal("another customer's message to the idle key", send("d", forCustomer("bob")), "customer_differs")
	must(s.admin.DeleteKeyed(s.ctx, api.KeyedDelete{FleetID: s.fleet, Capability: key.Capability, Key: key.Key}))
	check(send("d", forCustomer("bob")))
	s.eventually("the state after a deletion", state, `["d:bob"]`)
	s.expectRefusal("the former customer's message", send("e", forCustomer("ann")), "customer_differs")
	s.keep("the state", state)
	s.cancel(bobs)
}

// customerSession lets a customer's task fail in a session. The rollback's tasks belong to that customer too.
func (s *scenario) customerSession() {
	s.serve(func(a *attempt) any {
		if a.Target == "broken" {
			a.fail("broken")
		}
		return a.Customer
	})
	member := func(t *api.TaskSpec) {
		t.SessionID = "trip"
		t.Customer = "ann"
		t.Rollback = jsonOf(map[string]any{"action": action, "target": "undo-" + t.Target, "on_failure": "session",
			"max_retries": 50, "lease_seconds": leaseDuration.Seconds()})
	}
	booked := s.submit("booked", member)
	s.await(booked, "completed")
	s.submit("broken", member)
	s.eventually("the states", func() any { return s.states(booked) }, "rolled_back")
	own := s.targets(api.TaskFilter{Customer: new("ann")})
	s.expect("the customer's tasks", own, s.targets(api.TaskFilter{}))
	s.expect("the customer has the undo", slices.Contains(own, "undo-booked"), true)
}

// customerOverride raises, zeroes and removes the amounts of single customers. Nobody else's amounts may change.
func (s *scenario) customerOverride() {
	must(s.admin.PutBudget(s.ctx, api.Budget{Name: s.fleet, FleetID: s.fleet, EachCustomer: true, Tokens: 10, MonthTokens: 100}))
	for customer, amount := range map[string]uint64{"raised": 500, "blocked": 0, "removed": 700} {
		must(s.admin.PutBudgetOverride(s.ctx, s.fleet, customer, api.BudgetOverride{MonthTokens: &amount}))
	}
	must(s.admin.PutNoCustomerOverride(s.ctx, s.fleet, api.BudgetOverride{Tokens: new(uint64(1))}))
	check(s.admin.RemoveBudgetOverride(s.ctx, s.fleet, "removed"))
	must(s.admin.PutBudget(s.ctx, api.Budget{Name: s.fleet, FleetID: s.fleet, EachCustomer: true, Tokens: 20, MonthTokens: 200}))
	plans := func() any {
		list := []string{describePlan(must(s.admin.NoCustomerBudget(s.ctx, s.fleet)))}
		for _, customer := range []string{"raised", "blocked", "removed", "new"} {
			list = append(list, describePlan(must(s.admin.CustomerBudget(s.ctx, s.fleet, customer))))
		}
		return list
	}
	s.expect("the plans", plans(), []string{"[1 200] false", "[20 500] false", "[20 0] true", "[20 200] false", "[20 200] false"})
	s.keep("the plans", plans)
}

// describePlan returns a customer's remaining amounts, and whether the budget is exhausted.
func describePlan(plan api.CustomerBudget) string {
	var remaining []float64
	for _, limit := range plan.Limits {
		remaining = append(remaining, limit.Remaining)
	}
	return fmt.Sprint(remaining, plan.Exhausted)
}
