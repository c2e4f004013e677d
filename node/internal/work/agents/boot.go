package agents

import (
	"time"

	"github.com/quorate/quorate/node/internal/cluster/route"
)

// A leader reads pauses and rules from its own control replica. After a boot, that replica lacks what happened while
// the node was down, and applies the end of its own log only once the control shard has a leader. A task shard may
// have one sooner, so its leases wait for the control replica.

// controlWait limits that wait, because tasks must also run while the control shard has no quorum.
const controlWait = 10 * time.Second

// bootBarrier opens once the control replica has every write from before this node's start.
type bootBarrier struct {
	router *route.Router
	opened chan struct{}
}

func (b bootBarrier) run() {
	for b.router.AwaitControl(b.router.Ctx) != nil {
		if !b.router.Pause(b.router.Ctx, nil) {
			return
		}
	}
	close(b.opened)
}

// wait waits until the barrier opens, for at most controlWait.
func (b bootBarrier) wait() {
	t := time.NewTimer(b.router.PeerTimeout(controlWait))
	defer t.Stop()
	select {
	case <-b.opened:
	case <-t.C:
	case <-b.router.Ctx.Done():
	}
}
