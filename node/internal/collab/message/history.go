package message

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

const (
	// HistoryInboxPrefix starts the names of the inboxes in which the A2A server keeps the histories of tasks,
	// and package handoff the keys of their handoffs.
	HistoryInboxPrefix = "a2a-history-"
	// HistoryTTL is the lifetime of an entry whose task remains.
	HistoryTTL = maxTTL

	historyInterval   = 10 * time.Minute
	maxHistoryEntries = 1 << 12 // per shard
	maxHistoryBytes   = 4 << 20 // per shard
)

func (n *Messages) sweepHistories() {
	replicas := *n.Replicas.Of.Load()
	for _, shard := range slices.Sorted(maps.Keys(replicas)) {
		if leader, _ := n.Leaders.Of(shard); leader != n.ID.RaftID {
			continue
		}
		var entries []*task.Message
		replicas[shard].Machine.View(func(t *task.Tasks) { entries = t.MessagesByPrefix(HistoryInboxPrefix) })
		for batch := range slices.Chunk(historyDeletions(entries, n.taskDeleted), api.MaxPage) {
			n.Do(n.Ctx, shard, batch) // the next sweep repeats a failed command
		}
	}
}

// taskDeleted reports whether a task's payloads are known to be gone.
func (n *Messages) taskDeleted(id ledger.TaskID) bool {
	t, err := n.task(n.Ctx, id.String(), 0)
	return t.Evicted || err != nil && problem.From(err).Code == "task_not_found"
}

// historyDeletions returns the commands that delete the obsolete and excess entries of a list, which is oldest first.
func historyDeletions(entries []*task.Message, deleted func(ledger.TaskID) bool) (cmds []ledger.Command) {
	gone := map[ledger.TaskID]bool{}
	var count, size int
	for _, m := range slices.Backward(entries) {
		if _, known := gone[m.Task]; !known {
			gone[m.Task] = deleted(m.Task)
		}
		if !gone[m.Task] {
			count++
			size += len(m.Envelope)
		}
		if gone[m.Task] || count > maxHistoryEntries || size > maxHistoryBytes {
			cmds = append(cmds, &task.MessageRead{To: m.To, IDs: []string{m.ID}, Fleet: m.Fleet})
		}
	}
	return cmds
}
