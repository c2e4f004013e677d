package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
}

// turnedAway holds the HTTP statuses with which a server or its gateway rejects a request before any tool runs.
var turnedAway = []int{http.StatusTemporaryRedirect, http.StatusPermanentRedirect, http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound,
	http.StatusMethodNotAllowed, http.StatusNotAcceptable, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType, http.StatusTooManyRequests}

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

// watch returns a body that ends the action just before the caller can read the end of the response.
func (t *toolCall) watch(body io.Reader, status int, stream bool) io.Reader {
	if slices.Contains(turnedAway, status) {
		t.end(t.endingWithoutResponse())
		return body
	}
	return &watchedBody{Reader: body, tool: t, watcher: mcpwire.Watcher{Stream: stream}}
}

type watchedBody struct {
	io.Reader
	tool    *toolCall
	watcher mcpwire.Watcher
}

func (b *watchedBody) Read(p []byte) (int, error) {
	size, err := b.Reader.Read(p)
	if outcome := b.watcher.Feed(p[:size]); outcome != mcpwire.Unanswered {
		b.tool.end(b.tool.endingOf(outcome))
	}
	return size, err
}

func (t *toolCall) endingOf(outcome mcpwire.Outcome) toolEnding {
	switch {
	case outcome == mcpwire.ToolFailed:
		return toolEnding{reason: "the tool returned an error"}
	case outcome == mcpwire.RPCFailed:
		return toolEnding{reason: "the server returned a JSON-RPC error"}
	case outcome == mcpwire.InputRequired && t.keyed: // the next round has the same arguments, and takes the lease again
		return toolEnding{notDone: true, reason: "the server asked the client for input"}
	case outcome == mcpwire.InputRequired:
		return toolEnding{result: json.RawMessage(`{` + resultTypeKey + `:"input_required"}`)}
	}
	return toolEnding{result: json.RawMessage(`{` + resultTypeKey + `:"complete"}`)}
}

func (t *toolCall) endingWithoutResponse() toolEnding {
	switch c := t.call; {
	case !c.wasSent():
		return toolEnding{notDone: true, reason: "the call was not sent"}
	case c.err == nil && slices.Contains(turnedAway, c.status):
		return toolEnding{notDone: true, reason: fmt.Sprintf("the server rejected the request with HTTP status %d", c.status)}
	}
	return toolEnding{unknown: true, reason: "the outcome is unknown, because the call ended without the server's response"}
}

// end passes the first ending to keepLease.
func (t *toolCall) end(ending toolEnding) {
	t.endOnce.Do(func() {
		t.ending <- ending
		if !t.keyed {
			return
		}
		select {
		case <-t.settled:
		case <-time.After(settleWait):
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
			t.settleWithRetries(ctx, ending)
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

func (t *toolCall) settleWithRetries(ctx context.Context, ending toolEnding) {
	ctx, cancel := context.WithTimeout(ctx, toolLease)
	defer cancel()
	for {
		e := problem.FromOrNil(t.settle(ctx, ending))
		if e == nil || e.Retry == api.RetryNo { // the lease has ended otherwise, and the task says how
			return
		}
		route.Sleep(ctx, settlePause)
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.call.n.Cfg.Logger.Warn("cannot store the outcome of a tool call", "layer", "L7", "task", t.task, "error", e)
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// settle stores the action's outcome. It is safe to repeat.
func (t *toolCall) settle(ctx context.Context, ending toolEnding) error {
	n := t.call.n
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
