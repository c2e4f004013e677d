package proxy

// A tool call that names no task may come from a handler that has lost its lease. Refusing every such call would let a
// cancellation stop the agent's next task. Instead, the call takes on the sensitive classes of the revoked tasks, and
// only an exactly_once call is refused.

import (
	"context"
	"slices"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// revokedHere returns the tasks that matching agents have lost through this node.
func (n *Proxy) revokedHere(ctx context.Context, mine func(agent string) bool) ([]worker, error) {
	forgotten, err := n.forgottenHere(ctx)
	if err != nil {
		return nil, err
	}
	return n.describeRevoked(ctx, append(n.agents.Holds.RevokedFrom(mine), forgotten...), mine)
}

// describeRevoked returns the tasks of the matching agents' revoked leases, without tool calls. It caches each task.
func (n *Proxy) describeRevoked(ctx context.Context, leases []lease.ActiveTask, mine func(agent string) bool) (list []worker, _ error) {
	for _, h := range leases {
		if !mine(h.Agent) {
			continue
		}
		x, known := n.revoked.get(h.ID)
		if !known || x.epoch != h.Epoch {
			t, err := n.tasks.Task(ctx, h.ID.String(), 0)
			if err != nil && !isGone(err) {
				return nil, err
			}
			completed := t.State == "completed" && t.Epoch == h.Epoch // its late result was accepted
			x = confirmedLease{who: worker{Task: h.ID.String(), Epoch: h.Epoch, Classes: classesOf(&t), Revoked: !completed && !tasks.IsToolCall(&t)}, epoch: h.Epoch}
			if err != nil { // it has been deleted
				last, _ := n.confirmed.get(h.ID)
				x.who.Classes = last.who.Classes
			}
			n.revoked.put(h.ID, x)
		}
		if x.who.Revoked {
			list = append(list, x.who)
		}
	}
	return list, nil
}

// splitRevoked separates the revoked tasks of a list from the held ones.
func splitRevoked(list []worker) (held, revoked []worker) {
	for _, w := range list {
		if w.Revoked {
			revoked = append(revoked, w)
		} else {
			held = append(held, w)
		}
	}
	return held, revoked
}

// revokedClasses returns the sensitive classes of the call's revoked tasks, and the last task that has one.
func (t *toolCall) revokedClasses() (classes []string, source string) {
	for _, w := range t.revoked {
		for _, class := range w.Classes {
			if task.Sensitive(class) && !slices.Contains(classes, class) {
				classes = append(classes, class)
				source = w.Task
			}
		}
	}
	return classes, source
}
