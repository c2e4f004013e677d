package tasks

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// expireKeys deletes the states of a shard's keyed workflows whose lifetime has ended at now.
func (n *Tasks) expireKeys(shard uint32, now int64) {
	m := n.TaskShard(shard)
	for m != nil && n.Ctx.Err() == nil {
		var c task.KeysDue
		var err error
		m.View(func(t *task.Tasks) { c.Keys, err = t.DueKeys(now) })
		if err != nil {
			n.Cfg.Logger.Warn("cannot scan for expired states of keys", "layer", "L7", "shard", shard, "error", err)
		}
		if len(c.Keys) == 0 {
			return
		}
		done := n.Do(n.Ctx, shard, []ledger.Command{&c})[0]
		if done.Err != nil || done.Outcome.Code != ledger.OK || done.Outcome.Replayed {
			return
		}
	}
}
