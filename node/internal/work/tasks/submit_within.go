package tasks

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Envelope returns a command that contains the command that creates task i, and has its outcome.
type Envelope func(i int, task ledger.Command) ledger.Command

// enclose returns the commands to propose. A nil Envelope leaves them as they are.
func (e Envelope) enclose(cmds []ledger.Command) []ledger.Command {
	if e == nil {
		return cmds
	}
	outer := make([]ledger.Command, len(cmds))
	for i, c := range cmds {
		if c != nil {
			outer[i] = e(i, c)
		}
	}
	return outer
}

// CheckSpec returns an error if a task is malformed or its fleet is not declared. It evaluates no rule or
// quota, and changes nothing.
func (n *Tasks) CheckSpec(ctx context.Context, s api.TaskSpec) *api.Error {
	now := n.LedgerMillis()
	task := new(ledger.Spec)
	terms, _, e := n.parseTask(task, &s, "", now)
	if e != nil {
		return e
	}
	if e := spec.CheckNew(task, &terms, now); e != nil {
		return e
	}
	if task.Guarantee == ledger.ExactlyOnce && !terms.Verifiable() && !terms.Rollback.Declared() {
		return problem.Invalid("exactly_once needs verify or rollback")
	}
	return n.admissible(ctx, &ledger.Declare{Spec: *task, Terms: terms})
}
