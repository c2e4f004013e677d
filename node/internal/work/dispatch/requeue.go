package dispatch

import "github.com/quorate/quorate/node/internal/cluster/lease"

// eligibilityChanged applies a change in which agents may take which tasks. See [eligibility.Service.Watch].
func (d *Dispatcher) eligibilityChanged(requeue bool) {
	if requeue {
		d.reclassify()
	} else {
		d.router.Background(d.wakeAll)
	}
}

// reclassify moves queued tasks to the scheduler classes that the current fleet requirements call for.
func (d *Dispatcher) reclassify() {
	if d.router.Store == nil { // still starting: there are no queues or waiting agents
		return
	}
	for _, r := range *d.router.Replicas.Of.Load() {
		r.LeaseTable.Reclassify()
	}
	d.router.Background(func() {
		d.reclassifying.Lock()
		defer d.reclassifying.Unlock()
		for shard := range d.router.LedHere() {
			if table := d.router.LeaseTable(shard); table != nil {
				table.Again()
			}
		}
		d.wakeAll()
	})
}

// wakeAll wakes all waiting lease calls, because each agent may now qualify for different tasks.
func (d *Dispatcher) wakeAll() {
	d.slots.Lock()
	defer d.slots.Unlock()
	for _, s := range d.slots.Of {
		s.wake(lease.MaxAgents)
	}
}

// EvidenceChanged makes an agent's waiting lease calls decide again which tasks it may take. It runs on a shard's
// goroutine.
func (d *Dispatcher) EvidenceChanged(agent string, worse bool) {
	if !d.eligibility.Reconsider(agent, worse) {
		return
	}
	if s := d.localSlot(agent); s != nil {
		s.wake(lease.MaxAgents)
	}
}

// updateWeights passes the weights in the fleet records to the scheduler.
func (d *Dispatcher) updateWeights() {
	weights := map[string]int{}
	for _, f := range d.fleets.All() {
		if f.Weight > 0 {
			weights[f.FleetID] = f.Weight
		}
	}
	d.router.Sched.SetFleetWeights(weights)
}
