package route

import (
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/problem"
)

// Inboxes exposes a replica's message activity without locking its state.
type Inboxes struct {
	Changed func(shard uint32, who []string) // called on the shard's goroutine with the recipients of new messages
	Ends    atomic.Int64                     // no message expires before this ledger time; 0 if there are no messages
}

// noteInboxes updates the next expiry time and returns the recipients of new messages. The caller
// must hold Mu.
func (m *TaskMachine) noteInboxes() []string {
	if ends, _ := m.Mu.Tasks.MessagesEnd(); ends != m.Inboxes.Ends.Load() {
		m.Inboxes.Ends.Store(ends)
	}
	return m.Mu.Tasks.TakeMailNews()
}

// admitMessage rejects a message to a full inbox before it is proposed.
func (n *Router) admitMessage(shard uint32, c *task.MessageSend) (err error) {
	if m := n.TaskShard(shard); m != nil {
		m.View(func(t *task.Tasks) {
			if o := t.MailboxRoom(c); o.Code != ledger.OK {
				err = problem.RefusedMessage(o)
			}
		})
	}
	return err
}
