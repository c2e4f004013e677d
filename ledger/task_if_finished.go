package ledger

const kindIfFinished kind = 209 // since Format5

// IfFinished applies a command only if its task is finished, and has been since ByMillis or earlier. A duplicate of a
// retry therefore does nothing, even if the task has failed again.
type IfFinished struct {
	ByMillis int64   // a time that the shard has reached
	Command  Command // a Retry, RetryForChild, Dismiss or Erase
}

func (*IfFinished) kind() kind { return kindIfFinished }

// Append implements Command.
func (c *IfFinished) Append(dst []byte) []byte {
	var inner []byte
	if c.Command != nil {
		inner = c.Command.Append(nil)
	}
	return appendBytes(appendInt(appendHead(dst, kindIfFinished), c.ByMillis), inner)
}

func (c *IfFinished) read(r *reader) {
	c.ByMillis = r.int()
	inner := r.view()
	if len(inner) > 1 && kind(inner[1]) != kindIfFinished && kind(inner[1]) != kindAttributed {
		c.Command, _ = DecodeCommand(inner)
	}
	if _, ok := c.task(); len(inner) > 0 && !ok {
		r.fail("the command cannot be conditional")
	}
}

func (c *IfFinished) task() (TaskID, bool) {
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
	return TaskID{}, false
}

func (t *Tasks) ifFinished(c *IfFinished) Outcome {
	id, ok := c.task()
	if !ok || c.ByMillis > t.now {
		return Outcome{Code: Invalid, ID: id, Detail: "the command is missing, or its cutoff is in the future"}
	}
	_, e := t.find(id)
	if e == nil {
		return Outcome{Code: NotFound, ID: id}
	}
	if !e.state.Terminal() || e.completed > c.ByMillis {
		return e.rejectStep(BadState, "it has changed since the cutoff")
	}
	t.now = max(t.now, c.ByMillis+1) // the next failure must be later, even if the leader's clock is behind
	return t.decide(&reader{b: c.Command.Append(nil), names: t.names})
}
