package task

import (
	"slices"

	"github.com/quorate/quorate/ledger/internal/wire"
	"github.com/quorate/quorate/ledger/shard"
)

// A task's state cannot tell a repeated retry from a new one, because the task may have failed again in between. Since
// format 8, a task therefore remembers the keys of its newest retry requests. Invariants:
//
//   - A request whose key the task remembers is a replay, and changes nothing.
//   - A rejected request is not remembered.

// MaxRetryRequests is the number of retry requests that a task remembers.
const MaxRetryRequests = 8

// RetryRequest identifies a request to retry a task. If the request also retries another task, it is stored first, so
// that its repetition can finish it without deciding again.
type RetryRequest struct {
	Key      uint64       // not zero
	Next     shard.TaskID // the task that is retried next; zero: none
	ForChild bool         // Next is the task's workflow, and not its undo task
	OnlyNext bool         // the task itself is not retried
}

const minRetryRequestBytes = 3 + len(shard.TaskID{})

func (q *RetryRequest) append(dst []byte) []byte {
	dst = append(wire.AppendUint(dst, q.Key), q.Next[:]...)
	return append(dst, packFlags(q.ForChild), packFlags(q.OnlyNext))
}

func (q *RetryRequest) read(r *wire.Reader) {
	q.Key = r.Uint()
	r.Fixed(q.Next[:])
	q.ForChild = r.Bool()
	q.OnlyNext = r.Bool()
}

// RetryOnce applies a command unless the task remembers the request's key. Since format 8.
type RetryOnce struct {
	ID      shard.TaskID
	Request RetryRequest
	Command shard.Command // a Retry, RetryFrom, RetryForChild, RetryRun, RetryUnfinished or EndBackoff of the task; nil only stores the request
}

// Append implements Command.
func (c *RetryOnce) Append(dst []byte) []byte {
	var inner []byte
	if c.Command != nil {
		inner = c.Command.Append(nil)
	}
	dst = append(wire.AppendHead(dst, kindRetryOnce), c.ID[:]...)
	return wire.AppendBytes(c.Request.append(dst), inner)
}

func (c *RetryOnce) read(r *wire.Reader) {
	r.Fixed(c.ID[:])
	c.Request.read(r)
	inner := r.View()
	retries := []wire.Kind{kindRetry, kindRetryFrom, kindRetryForChild, kindRetryRun, kindRetryUnfinished, kindEndBackoff}
	if len(inner) > 1 && slices.Contains(retries, wire.Kind(inner[1])) {
		c.Command, _ = DecodeCommand(inner)
	}
	if len(inner) > 0 && c.Command == nil {
		r.Fail("the command is no retry")
	}
}

func (t *Tasks) retryOnce(c *RetryOnce) shard.Outcome {
	if c.Request.Key == 0 {
		return invalid("the key of the retry is missing")
	}
	_, e := t.find(c.ID)
	if e == nil {
		return shard.Outcome{Code: shard.NotFound, ID: c.ID}
	}
	if e.retryRequest(c.Request.Key).Key != 0 {
		return e.outcome(shard.OK, true)
	}
	o := e.outcome(shard.OK, false)
	if c.Command != nil {
		o = t.decide(&wire.Reader{Data: c.Command.Append(nil), Names: &t.names.Interner})
	}
	if o.Code == shard.OK {
		t.updateChild(c.ID, func(e *entry, _ bool) { e.stepSet().rememberRetry(c.Request) })
	}
	return o
}

// rememberRetry replaces the slice, because copies of the entry may share it.
func (x *stepSet) rememberRetry(q RetryRequest) {
	kept := x.retries[max(0, len(x.retries)+1-MaxRetryRequests):]
	x.retries = append(slices.Clip(kept), q)
}

func (e *entry) retryRequest(key uint64) RetryRequest {
	if e.steps != nil {
		for _, q := range e.steps.retries {
			if q.Key == key {
				return q
			}
		}
	}
	return RetryRequest{}
}

// RetryRequest returns the request that a task remembers under a key, or the zero value.
func (t *Tasks) RetryRequest(id shard.TaskID, key uint64) (RetryRequest, error) {
	e, err := t.peekEntry(id)
	if e == nil || err != nil {
		return RetryRequest{}, wrapCold(t.shard, err)
	}
	return e.retryRequest(key), nil
}

func appendRetryRequests(dst []byte, list []RetryRequest) []byte {
	dst = wire.AppendUint(dst, uint64(len(list)))
	for i := range list {
		dst = list[i].append(dst)
	}
	return dst
}

func readRetryRequests(r *wire.Reader) []RetryRequest {
	list := make([]RetryRequest, r.Count(minRetryRequestBytes))
	if len(list) == 0 || len(list) > MaxRetryRequests {
		r.Fail("invalid number of retry requests")
	}
	for i := range list {
		list[i].read(r)
	}
	return list
}
