package route

import (
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/spec"
)

// TaskID is like [spec.Limits.TaskID], but denies a shard only if the control replica is current. A node that was
// removed, for example, never learns of added shards. For an unknown shard it may wait, so the caller must hold no lock.
func (n *Router) TaskID(s string) (ledger.TaskID, error) {
	id, err := n.Limits.TaskID(s)
	if err == nil || id.Shard() == spec.ControlShard {
		return id, err
	}
	if err := n.FreshControl(n.Ctx); err != nil {
		return id, err
	}
	return n.Limits.TaskID(s)
}
