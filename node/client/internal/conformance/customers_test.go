//go:build e2e && !race

package conformance_test

import (
	"slices"
	"strings"
)

type customerFilter struct {
	Customer string `json:"customer"`
	NoParent bool   `json:"no_parent,omitempty"`
}

func customers(f *fixture) {
	f.startBoth(append(f.direct(), "SLOTS=4"))
	handlersInheritTheCustomer(f)
	keysDoNotJoinCustomers(f)
	filtersSelectOneCustomer(f)
}

// customer returns a name that no other scenario uses, and that a URL must escape.
func (f *fixture) customer(name string) string { return name + "+é&/" + f.target }

func sortedIDs(ids ...string) string { return strings.Join(slices.Sorted(slices.Values(ids)), " ") }

func handlersInheritTheCustomer(f *fixture) {
	plain := f.begin(job)
	f.equal("the customer of a task without one", plain.Customer, "")
	f.finish(plain, 1)

	ann := f.customer("ann")
	root := f.begin(submission{Kind: "task", Item: "a", Customer: ann})
	f.equal("the handler's customer", root.Customer, ann)
	root.send("child", "b")
	submitted := f.next("task")
	f.equal("the customer of a handler's submission", submitted.Customer, ann)
	f.finish(submitted, 1)
	root.value()
	f.finish(root, 1)

	w := f.submitFlow(submission{Kind: "flow", Customer: ann}, op{Do: "call", Name: "child", Kind: "task", Item: "c"})
	child := f.next("task")
	f.equal("the child's customer", child.Customer, ann)
	child.send("return", "c")
	w.completes(`["c"]`)

	f.equal("the customer's tasks", f.client.do("list", customerFilter{ann, false}), sortedIDs(root.ID, submitted.ID, w.id, child.ID))
	f.equal("those without a parent", f.client.do("list", customerFilter{ann, true}), sortedIDs(root.ID, submitted.ID, w.id))
}

func keysDoNotJoinCustomers(f *fixture) {
	s := submission{Kind: "task", Item: "a", Key: f.target, Customer: f.customer("bob")}
	c := f.begin(s)
	f.finish(c, 1)
	f.equal("the same key and customer", f.client.do("submit", s), c.ID)
	s.Customer = f.customer("eve")
	f.equal("the same key for another customer", f.client.do("submit", s), "error customer_differs")
}

func filtersSelectOneCustomer(f *fixture) {
	leaving := f.begin(submission{Kind: "task", Item: "a", Customer: f.customer("leaving")})
	staying := f.begin(submission{Kind: "task", Item: "a", Customer: f.customer("staying")})
	for _, op := range []string{"list", "cancel_all"} {
		f.contains(op+" with an empty customer", f.client.do(op, customerFilter{NoParent: true}), "error")
	}
	f.equal("cancelled tasks", f.client.do("cancel_all", customerFilter{Customer: leaving.Customer}), "1")
	f.equal("the state of the customer's task", f.task(leaving.ID).State, "cancelled")
	f.finish(staying, 1)
}
