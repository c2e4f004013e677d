package health

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// deadLetters counts the dead letters of a local replica. It counts every failed task if the shard's format has no dead
// letters, or if they cannot be read, so that an alert never clears by mistake.
func (n *Health) deadLetters(shard uint32, m *route.TaskMachine) (count int) {
	supported := n.FormatOf(shard) >= ledger.Format5
	m.View(func(t *ledger.Tasks) {
		count = int(t.Counts()[ledger.StateFailed])
		if !supported {
			return
		}
		if exact, err := t.DeadLetters(); err == nil {
			count = int(exact)
		}
	})
	return count
}

// sumDeadLetters adds up the nodes' counts. An older release reports only its failed tasks.
func sumDeadLetters(all map[uint64]stats) (sum int) {
	for _, s := range all {
		if s.DeadLetters != nil {
			sum += *s.DeadLetters
		} else {
			sum += s.Tasks[ledger.StateFailed.String()]
		}
	}
	return sum
}

// checkDeadLetters reports the failures that no workflow or person has handled.
func (n *Health) checkDeadLetters(c *api.Cluster, add route.AddCheck) {
	if *c.DeadLetters == 0 {
		add(5, api.CheckDeadLetters, "ok", "", "none")
		return
	}
	hint := "see the errors with quorate task list --dead-letters; then run quorate task retry ID or quorate task dismiss ID"
	if n.FormatOf(spec.ControlShard) < ledger.Format5 { // nothing refuses the retry of a handled failure yet
		hint = "see the errors with quorate task list --state failed; run quorate task why ID before a retry, because a workflow may have handled the failure"
	}
	add(5, api.CheckDeadLetters, "warn", hint, "%s failed permanently", countOf(*c.DeadLetters))
}
