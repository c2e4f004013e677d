package route

import "github.com/quorate/quorate/ledger"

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
func (a CommandResult) afterRetry(err error, c ledger.Command) CommandResult {
	if a.Err == nil && a.Outcome.Code == ledger.NotFound && !NotApplied(err) && removes(c) {
		return CommandResult{Outcome: ledger.Outcome{Replayed: true}}
	}
	return a
}
