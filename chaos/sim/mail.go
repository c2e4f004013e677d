package sim

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/raftstore"
)

// mailing is a state machine that stores messages.
type mailing interface {
	Messages(to string, fn func(*ledger.Message) bool)
}

// messageCommand generates a command that sends or reads a message for one of three agents.
func (s *sim) messageCommand(n int) []byte {
	to := fmt.Sprint("w", s.rng.IntN(3))
	if len(s.letters) > 0 && s.rng.IntN(2) == 0 {
		return (&ledger.MessageRead{To: to, IDs: []string{s.letters[s.rng.IntN(len(s.letters))], fmt.Sprint("op", n)}}).Append(nil)
	}
	id := fmt.Sprint("m", n)
	s.letters = append(s.letters, id)
	return (&ledger.MessageSend{ID: id, To: to, From: "a", Envelope: []byte(`{}`), Millis: 100 + s.rng.Int64N(20_000)}).Append(nil)
}

// pendingMessage is an unread message.
type pendingMessage struct {
	to, id string
	end    int64
}

// mailed checks that an accepted message is kept until it is read or expires, and is not delivered
// after that.
func (c *checker) mailed(w *checkedMachine, e raftstore.Entry, outcomes [][]byte) {
	t := c.shards[w.shard]
	for i, b := range e.Commands {
		o, err := ledger.DecodeOutcome(outcomes[i])
		x, bad := ledger.DecodeCommand(b)
		if err != nil || bad != nil || o.Code != ledger.OK || o.Replayed {
			continue
		}
		switch x := x.(type) {
		case *ledger.MessageSend:
			t.letters = append(t.letters, pendingMessage{x.To, x.ID, t.now + x.Millis})
			c.letters++
		case *ledger.MessageRead:
			t.letters = slices.DeleteFunc(t.letters, func(l pendingMessage) bool { return l.to == x.To && slices.Contains(x.IDs, l.id) })
		}
	}
	t.letters = slices.DeleteFunc(t.letters, func(l pendingMessage) bool { return l.end <= t.now })
	shown := 0
	for _, to := range []string{"w0", "w1", "w2"} {
		w.inner.(mailing).Messages(to, func(m *ledger.Message) bool {
			if shown++; !slices.ContainsFunc(t.letters, func(l pendingMessage) bool { return l.to == to && l.id == m.ID }) {
				c.s.failf("shard %d index %d: message %s comes to %s again", w.shard, e.Index, m.ID, to)
			}
			return true
		})
	}
	if shown != len(t.letters) {
		c.s.failf("shard %d index %d: %d messages wait, %d were sent and not read", w.shard, e.Index, shown, len(t.letters))
	}
}

// lossyMailMachine implements PlantMailForgotten: it acknowledges some messages without storing them.
type lossyMailMachine struct{ tasks }

// Apply implements raftstore.Machine.
func (m lossyMailMachine) Apply(e raftstore.Entry) [][]byte {
	e.Commands = slices.Clone(e.Commands)
	for i, b := range e.Commands {
		c, err := ledger.DecodeCommand(b)
		if x, ok := c.(*ledger.MessageSend); ok && err == nil && x.ID[len(x.ID)-1] == '7' {
			e.Commands[i] = (&ledger.MessageRead{To: x.To, IDs: []string{x.ID}}).Append(nil)
			out := m.tasks.Apply(e)
			out[i] = ledger.Outcome{}.Append(nil)
			return out
		}
	}
	return m.tasks.Apply(e)
}
