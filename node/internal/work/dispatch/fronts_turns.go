package dispatch

// A plan charges a fleet for its turn, and counts the tasks that overtake the oldest one, before anything is leased. If
// the chosen queue begins with a stale handle, an ordinary second plan would give the turn to another fleet or priority.
// A fleet whose tasks keep expiring would then never be served. The turn therefore stays with its fleet and priority
// until one of their queues yields a task, or all are empty.

import (
	"slices"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

// maxTurnPlans limits the round trips that one lease call spends on keeping turns.
const maxTurnPlans = 32

// keptTurns is the state of one lease call.
type keptTurns struct {
	except    uint64 // the node whose queues the call ignores
	plansLeft int
}

// isSameTurn reports whether only their ready times decide between two sources.
func isSameTurn(x, y *sched.Source) bool {
	return x.Fleet == y.Fleet && x.Band == y.Band && x.Started == y.Started
}

// keepTurn leases tasks in place of a part of a plan that has leased nothing.
func (d *Dispatcher) keepTurn(s *agentSlot, w *sched.Worker, caps []string, missed *sched.Source, turns *keptTurns) []lease.Grant {
	for turns.plansLeft > 0 {
		list := d.Depths.sources(s.remoteLanes(nil, caps, d.router.ID.RaftID, turns.except), caps, turns.except)
		list = slices.DeleteFunc(d.localSources(list, s.agent, w, caps), func(x sched.Source) bool {
			return !isSameTurn(&x, missed) || x.Capability != "" && !sched.Matches(caps, x.Capability)
		})
		if len(list) == 0 {
			break
		}
		turns.plansLeft--
		var uncounted sched.Planner
		if got := d.takeParts(s, w, caps, uncounted.Plan(new(sched.FleetShares), list, missed.Count), nil); len(got) > 0 {
			return got
		}
	}
	return nil
}
