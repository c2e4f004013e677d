package route

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/problem"
)

// removes reports whether c is a delete command.
func removes(c ledger.Command) bool {
	switch c := ledger.Unwrap(c).(type) {
	case *ledger.FleetManaged:
		return removes(c.Unwrap())
	case *ledger.AgentDeregister, *ledger.BudgetRemove, *ledger.CertificateEnd, *ledger.CredentialRemove, *ledger.DocumentRemove, *ledger.OutletRemove,
		*ledger.AgentDeregisterAsOf, *ledger.PackRemove, *ledger.PitfallRemove, *ledger.ResourceDelete, *ledger.TokenRemove:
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
