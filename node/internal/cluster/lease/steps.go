package lease

import "github.com/quorate/quorate/ledger"

// AdmitStep validates a command that saves a step or suspends the task, before it is proposed. It renews a valid
// lease and marks it as started, so that the task is not stolen.
func (d *Table) AdmitStep(id ledger.TaskID, agent string, epoch uint64, nowMillis int64) ClaimVerdict {
	_, v := d.Renew(&RenewRequest{ID: id, Agent: agent, Epoch: epoch, Start: true}, nowMillis)
	d.mu.Lock()
	defer d.mu.Unlock()
	if i, ok := d.find(id); ok && v == ClaimValid {
		d.slot(i).brief.HasSteps = true // a step causes no event, and a lease can end without one
		d.slot(i).brief.NewRun = false
		d.wrote(i)
	}
	return v
}
