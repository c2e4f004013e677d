package task

import "github.com/quorate/quorate/ledger/shard"

// RetryUnfinished is a [Retry] of a task that the node has read as unfinished, so it can only wake the task. If the task
// has failed since, it is rejected: the node has not checked whether a workflow has handled that failure. Since format 9.
//
//codec:text Step
type RetryUnfinished struct {
	Retry
	Step string // as in RetryFrom; optional
}

func (t *Tasks) retryUnfinished(c *RetryUnfinished) shard.Outcome {
	if _, e := t.find(c.ID); e != nil && e.retryable() {
		return e.outcome(shard.BadState, false)
	}
	if c.Step != "" {
		return t.retryFrom(&RetryFrom{c.Retry, c.Step})
	}
	return t.retry(&c.Retry, 0)
}
