package message

// A task's history should last as long as the task, but a message has a fixed lifetime and may be in another shard.
// An entry therefore gets the longest lifetime, and its shard's leader deletes it once the task is gone. The leader also
// deletes the oldest entries beyond a quarter of the shard's capacity, to leave room for other messages.

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
)

const (
	// HistoryInboxPrefix starts the names of the inboxes in which the A2A server keeps the histories of tasks.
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
		var entries []*ledger.Message
		replicas[shard].Machine.View(func(t *ledger.Tasks) { entries = t.MessagesByPrefix(HistoryInboxPrefix) })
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
func historyDeletions(entries []*ledger.Message, deleted func(ledger.TaskID) bool) (cmds []ledger.Command) {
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
			cmds = append(cmds, &ledger.MessageRead{To: m.To, IDs: []string{m.ID}, Fleet: m.Fleet})
		}
	}
	return cmds
}
