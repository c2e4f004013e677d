package ledger

// A task that ends inside a block loses the block's reservation, so the values that it has read there may be stale.
// The reservation is in another shard, whose leader records the loss with the task before it releases the reservation.

// Since format 5.
const kindLoseLock kind = 157

// LoseLock records that the steps of a task after change Since were saved under a lock that is about to be released.
// The outcome is [BadState] if the task has been retried, and so still needs the lock.
type LoseLock struct {
	ID    TaskID
	Since uint32
}

func (*LoseLock) kind() kind { return kindLoseLock }

// Append implements Command.
func (c *LoseLock) Append(dst []byte) []byte {
	return appendUint(append(appendHead(dst, kindLoseLock), c.ID[:]...), uint64(c.Since))
}

func (c *LoseLock) read(r *reader) {
	r.fixed(c.ID[:])
	c.Since = r.uint32()
}

func (t *Tasks) loseLock(c *LoseLock) Outcome {
	i, e := t.find(c.ID)
	if e == nil {
		return Outcome{Code: NotFound, ID: c.ID}
	}
	known := e.recovery().unlockedFrom
	switch {
	case !e.state.Terminal() && e.state != StateRollingBack && e.state != StateUnknown:
		return e.outcome(BadState, false)
	case c.Since >= e.steps.summary().Seq, known != 0 && known <= c.Since+1:
		return e.outcome(OK, true)
	case i == 0:
		i, e = t.keep(e)
	}
	e.recoveryForUpdate().unlockedFrom = c.Since + 1
	t.touch(i, e)
	return e.outcome(OK, false)
}

// firstUnlocked returns the first call under a lost lock whose outcome the rewind would keep, or "".
func (w *rewind) firstUnlocked(e *entry) string {
	from := e.recovery().unlockedFrom
	var first *Step
	for _, s := range w.steps {
		kept := s.isWork() && !w.dropped[s]
		unlocked := from != 0 && s.order() >= from
		if kept && unlocked && (first == nil || s.order() < first.order()) {
			first = s
		}
	}
	if first == nil {
		return ""
	}
	return callName(first)
}
