package route

import "github.com/quorate/quorate/ledger"

// removes says that a command asks for something to be gone.
func removes(c ledger.Command) bool {
	switch c.(type) {
	case *ledger.AgentDeregister, *ledger.BudgetRemove, *ledger.CertificateEnd, *ledger.CredentialRemove, *ledger.DocumentRemove, *ledger.OutletRemove,
		*ledger.AgentDeregisterAsOf, *ledger.PackRemove, *ledger.PitfallRemove, *ledger.TokenRemove:
		return true
	}
	return false
}

// after is the answer to a command that was repeated after err. A removal that finds nothing
// may have been done by the attempt before, whose answer was lost: what was asked for is so.
func (a Answer) after(err error, c ledger.Command) Answer {
	if a.Err == nil && a.Outcome.Code == ledger.NotFound && !Certain(err) && removes(c) {
		return Answer{Outcome: ledger.Outcome{Replayed: true}}
	}
	return a
}
