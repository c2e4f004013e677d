package route

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/problem"
)

// removes reports whether c is a delete command.
func removes(c ledger.Command) bool {
	switch c := task.Unwrap(c).(type) {
	case *control.FleetManaged:
		return removes(c.Unwrap())
	case *control.AgentDeregister, *control.BudgetRemove, *control.CertificateEnd, *control.CredentialRemove, *control.DocumentRemove, *control.OutletRemove,
		*control.AgentDeregisterAsOf, *control.PackRemove, *control.PitfallRemove, *control.ResourceDelete, *control.TokenRemove:
		return true
	}
	return false
}

// afterRetry adjusts the result of a command that was retried after err. If err left the outcome unknown, a
// delete that finds nothing counts as successful, because the earlier attempt may have deleted the object.
// A rejection for lack of space leaves the outcome unknown.
func (a CommandResult) afterRetry(err error, c ledger.Command) CommandResult {
	if a.Err == nil && a.Outcome.Code == ledger.NotFound && !NotApplied(err) && removes(c) {
		return CommandResult{Outcome: ledger.Outcome{Replayed: true}}
	}
	if !NotApplied(err) && LacksSpace(problem.FromOrNil(a.Err)) { // the leader did not look for the earlier attempt
		return CommandResult{Err: problem.UnknownOutcome("the command")}
	}
	return a
}
