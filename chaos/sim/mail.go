package sim

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/raftstore"
)

// messageCommand generates a command that sends or reads a message for one of three agents.
func (s *sim) messageCommand(n int) []byte {
	to := fmt.Sprint("w", s.rng.IntN(3))
	if len(s.messages) > 0 && s.rng.IntN(2) == 0 {
		return (&task.MessageRead{To: to, IDs: []string{s.messages[s.rng.IntN(len(s.messages))], fmt.Sprint("op", n)}}).Append(nil)
	}
	id := fmt.Sprint("m", n)
	s.messages = append(s.messages, id)
	return (&task.MessageSend{ID: id, To: to, From: "a", Envelope: []byte(`{}`), Millis: 100 + s.rng.Int64N(20_000)}).Append(nil)
}

// pendingMessage is an unread message.
type pendingMessage struct {
	to, id string
	end    int64
}

// checkMessages checks that an accepted message is kept until it is read or expires, and is not delivered
// after that.
func (c *checker) checkMessages(w *checkedMachine, e raftstore.Entry, outcomes [][]byte) {
	t := c.shards[w.shard]
	for i, b := range e.Commands {
		o, err := ledger.DecodeOutcome(outcomes[i])
		x, bad := ledger.DecodeCommand(b)
		if err != nil || bad != nil || o.Code != ledger.OK || o.Replayed {
			continue
		}
		switch x := x.(type) {
		case *task.MessageSend:
			t.messages = append(t.messages, pendingMessage{x.To, x.ID, t.now + x.Millis})
			c.s.stats.Letters++
		case *task.MessageRead:
			t.messages = slices.DeleteFunc(t.messages, func(l pendingMessage) bool { return l.to == x.To && slices.Contains(x.IDs, l.id) })
		}
	}
	t.messages = slices.DeleteFunc(t.messages, func(l pendingMessage) bool { return l.end <= t.now })
	shown := 0
	for _, to := range []string{"w0", "w1", "w2"} {
		w.taskShard().Messages(to, func(m *task.Message) bool {
			if shown++; !slices.ContainsFunc(t.messages, func(l pendingMessage) bool { return l.to == to && l.id == m.ID }) {
				c.s.failf("shard %d index %d: message %s is delivered to %s after it was read or expired", w.shard, e.Index, m.ID, to)
			}
			return true
		})
	}
	c.s.checks.Add(ruleMessages, len(t.messages))
	if shown != len(t.messages) {
		c.s.failf("shard %d index %d: %d messages are stored, want %d", w.shard, e.Index, shown, len(t.messages))
	}
}

// lossyMailMachine implements PlantMailForgotten: it acknowledges some messages without storing them.
type lossyMailMachine struct{ tasks }

// Apply implements raftstore.Machine.
func (m lossyMailMachine) Apply(e raftstore.Entry) [][]byte {
	e.Commands = slices.Clone(e.Commands)
	for i, b := range e.Commands {
		c, err := ledger.DecodeCommand(b)
		if x, ok := c.(*task.MessageSend); ok && err == nil && x.ID[len(x.ID)-1] == '7' {
			e.Commands[i] = (&task.MessageRead{To: x.To, IDs: []string{x.ID}}).Append(nil)
			out := m.tasks.Apply(e)
			out[i] = ledger.Outcome{}.Append(nil)
			return out
		}
	}
	return m.tasks.Apply(e)
}
