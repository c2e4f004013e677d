package task

import (
	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// IfFinished applies a command only if its task is finished, and has been since ByMillis or earlier. A duplicate of a
// retry therefore does nothing, even if the task has failed again.
type IfFinished struct {
	ByMillis int64         // a time that the shard has reached
	Command  shard.Command // a Retry, RetryForChild, Dismiss or Erase
}

// Append implements Command.
func (c *IfFinished) Append(dst []byte) []byte {
	var inner []byte
	if c.Command != nil {
		inner = c.Command.Append(nil)
	}
	return wire.AppendBytes(wire.AppendInt(wire.AppendHead(dst, kindIfFinished), c.ByMillis), inner)
}

func (c *IfFinished) read(r *wire.Reader) {
	c.ByMillis = r.Int()
	inner := r.View()
	if len(inner) > 1 && wire.Kind(inner[1]) != kindIfFinished {
		c.Command, _ = DecodeCommand(inner)
	}
	if _, ok := c.task(); len(inner) > 0 && !ok {
		r.Fail("the command cannot be conditional")
	}
}

func (c *IfFinished) task() (shard.TaskID, bool) {
	switch inner := c.Command.(type) {
	case *Retry:
		return inner.ID, true
	case *RetryForChild:
		return inner.ID, true
	case *Dismiss:
		return inner.ID, true
	case *Erase:
		return inner.ID, true
	}
	return shard.TaskID{}, false
}

func (t *Tasks) ifFinished(c *IfFinished) shard.Outcome {
	id, ok := c.task()
	if !ok || c.ByMillis > t.now {
		return shard.Outcome{Code: shard.Invalid, ID: id, Detail: "the command is missing, or its cutoff is in the future"}
	}
	_, e := t.find(id)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: id}
	}
	if !e.state.Terminal() || e.completed > c.ByMillis {
		return e.rejectStep(shard.BadState, "it has changed since the cutoff")
	}
	t.now = max(t.now, c.ByMillis+1) // the next failure must be later, even if the leader's clock is behind
	return t.decide(&wire.Reader{Data: c.Command.Append(nil), Names: &t.names.Interner})
}
