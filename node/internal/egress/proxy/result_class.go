package proxy

import (
	"context"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/problem"
)

// findReceiver sets the task that takes on the class of the call's response. A class is never removed, so a call that
// may belong to several tasks is refused.
func (n *Proxy) findReceiver(ctx context.Context, c *call) error {
	if !task.Sensitive(c.of.ResultClass) || c.isSessionMessage() {
		return nil
	}
	c.receiver = c.who.Task
	if c.tasks.Task != "" {
		return nil
	}
	held, _, err := n.listHeld(ctx, c, true)
	if err != nil {
		return errUndetermined(err)
	}
	for _, w := range held {
		if c.receiver != "" && c.receiver != w.Task {
			return problem.CreatorAmbiguous.Errorf("the responses of credential %s have the data class %s, and the call may be part of task %s or %s",
				c.name, c.of.ResultClass, c.receiver, w.Task).WithHint("%s", nameTaskHint)
		}
		c.receiver = w.Task
	}
	return nil
}

// passResultClass commits the class before the request is sent. A failure after that would withhold the response of a
// call that has had its effect.
func (n *Proxy) passResultClass(ctx context.Context, c *call) error {
	if c.receiver == "" {
		return nil
	}
	return n.tasks.NoteResponse(ctx, c.receiver, c.of.ResultClass)
}
