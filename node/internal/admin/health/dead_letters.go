package health

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// deadLetters counts the dead letters of a local replica. It counts every failed task if the shard's format has no dead
// letters, or if they cannot be read, so that an alert never clears by mistake.
func (n *Health) deadLetters(shard uint32, m *route.TaskMachine) (count int) {
	supported := n.FormatOf(shard) >= ledger.Format5
	m.View(func(t *task.Tasks) {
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
