package tasks

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// A customer that each request had to repeat could be omitted by any child or tool, so the cluster passes it on.
// Every task that a node admits gets its customer in [decideCustomer]. Invariants:
//
//   - A task has the customer of its creator, or else of its parent or original. A request may only repeat that name.
//   - A name is scoped to its fleet. A task in another fleet neither gets it nor hides it from its own descendants.
//   - Only a submitter or an admin names a new customer, so a worker cannot open an account with a fresh budget.
//   - A message to a key inherits none, because several customers may share the key.
//
// The ledger keeps keys from joining two customers; see ledger/task/customer.go.

type statedCustomersKey struct{}

// WithStatedCustomers returns a context whose tasks get the customers in their requests, whoever the caller is. It is
// for names that were authorized earlier: when a schedule was written, or by the origin of a link's copy.
func WithStatedCustomers(ctx context.Context) context.Context {
	return context.WithValue(ctx, statedCustomersKey{}, true)
}

// decideCustomer sets the customer of p, which has the inherited one. named is that of the request, or "".
func decideCustomer(ctx context.Context, p *ledger.Provenance, named string, isMessage bool) *api.Error {
	if named == "" {
		if isMessage {
			p.Customer = ""
		}
		return nil
	}
	if e := spec.CheckCustomer("customer", named); e != nil {
		return e
	}
	switch caller := api.CallerOf(ctx); {
	case named == p.Customer, ctx.Value(statedCustomersKey{}) != nil:
	case p.Customer != "":
		return problem.CustomerDiffers.Errorf("the request names customer %q, but its creator or parent has another customer", named).
			WithHint("omit the customer to inherit it, or submit the task from outside the handler and without that parent")
	case !mayNameCustomer(&caller):
		return problem.RoleMissing.Errorf("%s may not name customer %q", caller.Name, named).
			WithHint("use a token with the role submitter or admin; a handler's tasks inherit its customer without naming it")
	}
	p.Customer = named
	return nil
}

func mayNameCustomer(c *api.Caller) bool {
	return ops.Unrestricted(c) || slices.Contains(c.Roles, api.RoleSubmitter) || slices.Contains(c.Roles, api.RoleAdmin)
}

// CustomerFor returns the customer of a task that the caller would submit with the provenance from [Tasks.ProvenanceIn].
// named is the customer in its request, or "".
func (n *Tasks) CustomerFor(ctx context.Context, p ledger.Provenance, named string) (string, *api.Error) {
	if e := n.requireCustomerFormat(ctx, new(formatCheck), named); e != nil {
		return "", e
	}
	e := decideCustomer(ctx, &p, named, false)
	return p.Customer, e
}

// requireCustomerFormat rejects a customer until every node knows the field.
func (n *Tasks) requireCustomerFormat(ctx context.Context, f *formatCheck, customer string) *api.Error {
	if customer == "" || n.FormatOf(spec.ControlShard) >= ledger.Format9 {
		return nil
	}
	return f.require(ctx, n.Router, ledger.Format9, "a customer")
}

// customerAbove returns the customer of the nearest of a task's ancestors that is in a fleet. It may need the leaders
// of their shards, so call it only if the task or an ancestor is known to have a customer.
func (n *Tasks) customerAbove(ctx context.Context, ancestors []ledger.TaskID, fleet string) (string, error) {
	for _, id := range slices.Backward(ancestors) {
		if o, err := n.recordedOrigin(ctx, id); err != nil || o.fleet == fleet {
			return o.Customer, err
		}
	}
	return "", nil
}

// withCauseCustomer returns the command that starts a session's rollback under the customer of the step that has failed.
func (n *Tasks) withCauseCustomer(ctx context.Context, saga *task.Saga) (ledger.Command, error) {
	if n.FormatOf(spec.ControlShard) < ledger.Format9 {
		return saga, nil
	}
	cause, err := n.recordedOrigin(ctx, saga.Cause)
	if cause.Customer == "" {
		return saga, err
	}
	return &task.SagaForCustomer{Saga: *saga, Customer: cause.Customer}, err
}
