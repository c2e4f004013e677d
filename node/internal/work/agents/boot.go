package agents

import "time"

// A leader reads pauses and rules from its own control replica. After a boot, that replica lacks what happened while
// the node was down, and applies the end of its own log only once the control shard has a leader. A task shard may
// have one sooner, so its leases wait for the control replica.

// controlWait limits that wait, because tasks must also run while the control shard has no quorum.
const controlWait = 10 * time.Second

// catchUpAfterBoot closes n.caughtUp once the control replica has every write from before this node's start.
func (n *Agents) catchUpAfterBoot() {
	for n.AwaitControl(n.Ctx) != nil {
		if !n.Pause(n.Ctx, nil) {
			return
		}
	}
	close(n.caughtUp)
}

// awaitCaughtUp waits for catchUpAfterBoot, for at most controlWait.
func (n *Agents) awaitCaughtUp() {
	t := time.NewTimer(n.PeerTimeout(controlWait))
	defer t.Stop()
	select {
	case <-n.caughtUp:
	case <-t.C:
	case <-n.Ctx.Done():
	}
}
