package health

import (
	"strconv"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
)

// whyUnreadMessages names the messages in the mailbox of an unfinished run's key, which reveals a misspelled name.
func (n *Health) whyUnreadMessages(w *api.Why, t *api.Task, id ledger.TaskID) {
	m := n.TaskShard(id.Shard())
	if m == nil || t.RunKey == "" || t.CompletedAt != nil {
		return
	}
	ref := task.KeyRef{Fleet: t.FleetID, Capability: t.Action + ":" + t.Target, Key: t.RunKey}
	var names []string
	m.View(func(tasks *task.Tasks) { names, _ = tasks.UnreadNames(ref) }) // on error, omit the detail
	for i, name := range names {
		names[i] = strconv.Quote(name)
	}
	if len(names) > 0 {
		w.Details = append(w.Details, "unread messages of its key: "+joinFirst(names))
	}
}
