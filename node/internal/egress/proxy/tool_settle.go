package proxy

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/egress/mcpwire"
	"github.com/quorate/quorate/node/internal/problem"
)

const (
	renewEvery  = toolLease / 4
	settleWait  = 2 * time.Second // for which a response waits for the outcome of an action in a series
	settlePause = time.Second     // between two tries to store an outcome
	settlePoll  = 10 * time.Millisecond
)

// resultTypeKey is in every result that the proxy stores, but not in that of an action which a person has resolved.
const resultTypeKey = `"result_type"`

// toolEnding is the outcome of a tool call's action.
type toolEnding struct {
	result  json.RawMessage // nil unless the action has completed
	reason  string
	unknown bool // the tool may have run
	notDone bool // the tool has certainly not finished, so an action in a series keeps its approval
	final   bool // with notDone: the action ends all the same

	detached bool   // the action stays open; see tool_detach.go
	job      string // with detached: the ID of the server's job, if it has started one
}

func completedEnding(resultType string) toolEnding {
	return toolEnding{result: json.RawMessage(`{` + resultTypeKey + `:"` + resultType + `"}`)}
}

func unknownEnding(cause string) toolEnding {
	return toolEnding{unknown: true, reason: "the outcome is unknown, because " + cause}
}

// turnedAway holds the HTTP statuses with which a server or its gateway rejects a request before any tool runs.
var turnedAway = []int{http.StatusTemporaryRedirect, http.StatusPermanentRedirect, http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden,
	http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotAcceptable, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType, http.StatusTooManyRequests}

// forward relays an admitted tool call, and settles its action.
func (t *toolCall) forward(w http.ResponseWriter, r *http.Request) error {
	n := t.call.n
	ctx, abort := context.WithCancelCause(r.Context())
	defer abort(nil)
	t.ending = make(chan toolEnding, 1)
	t.settled = make(chan struct{})
	n.unsettled.Add(1)
	caller := api.CallerOf(ctx)
	n.Background(func() { t.keepLease(api.WithCaller(n.Ctx, caller), abort) })
	defer func() { t.end(t.endingWithoutResponse()) }() // the relay panics if a stream breaks
	// With one of these headers, the transport would send the request again after a broken connection.
	r.Header.Del("Idempotency-Key")
	r.Header.Del("X-Idempotency-Key")
	return n.forward(t.call, w, r.WithContext(ctx))
}

func (c *call) wasTurnedAway() bool { return c.err == nil && slices.Contains(turnedAway, c.status) }

// endRejected ends the action of a call that the server has turned away, and returns the unread body.
func (t *toolCall) endRejected(body io.Reader) io.Reader {
	buffered := bufio.NewReaderSize(body, chunkBytes)
	_, _ = buffered.Peek(1) // the next read repeats an error
	head, _ := buffered.Peek(buffered.Buffered())
	ending := t.endingWithoutResponse()
	var watcher mcpwire.Watcher
	if watcher.Feed(head) == mcpwire.RPCFailed && watcher.Report().IsRPC {
		ending.reason += fmt.Sprintf(" and JSON-RPC error %d", watcher.Report().Code)
	}
	t.end(ending)
	return buffered
}

func (t *toolCall) endingOf(report mcpwire.Report) toolEnding {
	switch outcome := report.Outcome; {
	case outcome == mcpwire.ToolFailed:
		return toolEnding{reason: "the tool returned an error"}
	case report.NotStarted():
		return toolEnding{notDone: true, reason: fmt.Sprintf("the server rejected the request with JSON-RPC error %d", report.Code)}
	case outcome == mcpwire.RPCFailed:
		return toolEnding{reason: "the server returned a JSON-RPC error"}
	case outcome == mcpwire.JobStarted:
		return endingOfJob(report.JobID, report.JobStatus)
	case outcome == mcpwire.InputRequired && t.keyed: // the next round has the same arguments, and takes the lease again
		return toolEnding{notDone: true, reason: "the server asked the client for input"}
	case outcome == mcpwire.InputRequired:
		return completedEnding("input_required")
	}
	return completedEnding("complete")
}

func (t *toolCall) endingWithoutResponse() toolEnding {
	switch c := t.call; {
	case t.resumable, t == c.resumed: // a failed GET says nothing about the tool
		return toolEnding{detached: true}
	case !c.wasSent():
		return toolEnding{notDone: true, reason: "the call was not sent"}
	case c.wasTurnedAway():
		return toolEnding{notDone: true, reason: fmt.Sprintf("the server rejected the request with HTTP status %d", c.status)}
	}
	return unknownEnding("the call ended without the server's response")
}

// end passes the first ending to keepLease.
func (t *toolCall) end(ending toolEnding) {
	t.endOnce.Do(func() {
		if ending.unknown && !t.call.outageReported {
			t.call.reportInterruption()
		}
		t.ending <- ending
		wait := settleWait
		if ending.job != "" { // the caller's first poll must find the action
			wait = admitTimeout
		} else if !t.keyed && t != t.call.resumed {
			return
		}
		select {
		case <-t.settled:
		case <-time.After(wait):
		}
	})
}

// keepLease renews the action's lease until the call ends, and then settles it. It aborts the call if a person cancels
// the action.
func (t *toolCall) keepLease(ctx context.Context, abort context.CancelCauseFunc) {
	n := t.call.n
	defer n.unsettled.Add(-1)
	defer close(t.settled)
	renewal := time.NewTicker(renewEvery)
	defer renewal.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case ending := <-t.ending:
			n.storeWithRetries(ctx, slog.String("task", t.task), func(ctx context.Context) error { return t.settle(ctx, ending) })
			return
		case <-renewal.C:
			e := problem.FromOrNil(t.renew(ctx))
			if e != nil && e.State == ledger.StateCancelled.String() {
				abort(problem.ActionEnded.TaskErrorf(t.task, "task %s of this tool call was cancelled", t.task).WithHint("check whether the tool has had its effect"))
			}
		}
	}
}

func (t *toolCall) renew(ctx context.Context) error {
	agents := t.call.n.agents
	id, _ := ledger.ParseTaskID(t.task) // a node has rendered it
	_, err := agents.Renew(ctx, t.task, t.lease)
	agents.Holds.Drop(id, t.lease.Epoch) // it must not pass for the task that the agent works on
	return err
}

func (n *Proxy) storeWithRetries(ctx context.Context, subject slog.Attr, store func(context.Context) error) {
	ctx, cancel := context.WithTimeout(ctx, toolLease)
	defer cancel()
	for {
		e := problem.FromOrNil(store(ctx))
		if e == nil || e.Retry == api.RetryNo { // the lease has ended otherwise, and the task says how
			return
		}
		route.Sleep(ctx, settlePause)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			n.Cfg.Logger.Warn("cannot store the outcome of a tool call", "layer", "L7", subject, "error", e)
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// settle stores the action's outcome. It is safe to repeat.
func (t *toolCall) settle(ctx context.Context, ending toolEnding) error {
	n := t.call.n
	if ending.detached {
		return t.detach(ctx, ending.job)
	}
	if ending.result != nil {
		verdicts, err := n.agents.Settle(ctx, t.lease.AgentID, []api.Settlement{{TaskID: t.task, Epoch: t.lease.Epoch, Verdict: api.VerdictComplete, Result: ending.result}})
		if err == nil && verdicts[0].Error != nil {
			return verdicts[0].Error
		}
		return err
	}
	id, _ := ledger.ParseTaskID(t.task) // a node has rendered it
	// Throttled excuses the agent. A settlement cannot set it, nor share a log entry with the dismissal.
	end := &task.EndAttempt{Observed: task.ObservedFailure, NotDone: ending.notDone, Throttled: true,
		Fail: task.Fail{ID: id, Agent: t.lease.AgentID, Epoch: t.lease.Epoch, Error: ending.reason, Node: n.ID.NodeID}}
	commands := []ledger.Command{end, &task.Dismiss{ID: id, By: "proxy", Reason: "the caller of the tool has received the failure"}}
	switch {
	case ending.unknown:
		end.Observed = task.ObservedUnknown
	case ending.notDone && t.keyed && !ending.final:
		end.Observed = task.ObservedRelease
		end.Retryable = true
		commands = commands[:1]
	}
	for _, result := range n.Do(ctx, id.Shard(), commands) {
		if result.Err != nil {
			return result.Err
		}
	}
	return nil
}

// awaitToolCalls lets a stopping node store the outcomes of the tool calls that have ended.
func (n *Proxy) awaitToolCalls(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, flushWithin/2)
	defer cancel()
	for n.unsettled.Load() > 0 && ctx.Err() == nil && n.Ctx.Err() == nil {
		route.Sleep(ctx, settlePoll)
	}
}
