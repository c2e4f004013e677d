package client

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/quorate/quorate/node/api"
)

// Limits on a worker's settlements.
const (
	settlesInFlight = 8       // unacknowledged batches; meanwhile the next batch grows
	settleBytes     = 1 << 20 // results and errors per message; one settlement may exceed it
	errorBytes      = 8 << 10 // error text; a longer one keeps its tail, as on the nodes
	maxResultBytes  = 8 << 20 // above any node's limit; leaves space for 4 MiB of progress and 1 MiB of claims
	resumeEvery     = 10 * time.Millisecond
)

// settle queues settlements for the writer, and returns the finished tasks' credit. The result lists the
// settlements of tasks that the agent no longer holds.
func (w *worker) settle(list []api.Settlement) (unsent []api.Settlement) {
	w.mu.Lock()
	w.releaseOwed()
	w.mu.settle = slices.Grow(w.mu.settle, len(list))
	for i := range list {
		if h := w.mu.held[list[i].TaskID]; h != nil && h.epoch == list[i].Epoch && !h.ended {
			h.ended = true
			w.returnCredit(h)
			list[i].Error = tail(list[i].Error)
			if n := len(list[i].Result); n > maxResultBytes {
				cutResult(&list[i], h.once, api.Errorf(413, 2, "payload_too_large", api.RetryNo, "the result has %d bytes; no node accepts more than %d", n, maxResultBytes))
			}
			w.count(&list[i])
			w.mu.settle = append(w.mu.settle, list[i])
		} else {
			unsent = append(unsent, list[i])
		}
	}
	if len(w.mu.young) == 1 && w.mu.young[0].ended { // the only start to report is obsolete
		w.mu.young[0], w.mu.young = nil, w.mu.young[:0]
		w.starts.Stop()
	}
	w.mu.Unlock()
	w.poke()
	return unsent
}

// tail returns the last errorBytes of s as valid UTF-8.
func tail(s string) string {
	if len(s) > errorBytes {
		for s = s[len(s)-errorBytes:]; len(s) > 0 && !utf8.RuneStart(s[0]); s = s[1:] {
		}
	}
	return strings.ToValidUTF8(s, "?")
}

// answered processes the node's verdicts for one batch, and schedules retries for retryable
// rejections.
func (w *worker) answered(seq uint64, refused map[uint32]*api.Error) {
	w.mu.Lock()
	list := w.mu.flight[seq]
	delete(w.mu.flight, seq)
	done := list
	if len(refused) > 0 {
		done = make([]api.Settlement, 0, len(list))
	}
	for i := range list {
		s, e := &list[i], refused[uint32(i)]
		if e != nil && e.Retry != api.RetryNo {
			w.postpone(*s, e)
			continue
		}
		h := w.mu.held[s.TaskID]
		if h == nil || h.epoch != s.Epoch {
			continue
		}
		if e != nil && (e.Status == 400 || e.Status == 413 || e.Status == 422) && cutResult(s, h.once, e) { // the node rejected the result itself
			w.mu.settle = append(w.mu.settle, *s)
			continue
		}
		if e != nil {
			w.cfg.Logger.Warn("settlement rejected", "layer", fmt.Sprintf("L%d", e.Layer), "task", h.id, "code", e.Code, "detail", e.Detail)
		}
		if e == nil && len(refused) > 0 {
			done = append(done, *s)
		}
		delete(w.mu.held, h.id)
		h.call = nil // a long task in the same chunk must not keep this one's input alive
	}
	if len(w.mu.settle) > 0 || w.mu.draining || w.mu.resending { // otherwise the writer is not waiting for this response
		w.poke()
	}
	w.mu.Unlock()
	if w.cfg.Store != nil {
		w.releaseSaved(list, refused)
	}
	if w.cfg.Settled != nil && len(done) > 0 {
		w.cfg.Settled(done)
	}
}

// logRejection logs why a quality gate rejected the result at an index of a batch.
func (w *worker) logRejection(seq uint64, index uint32, reason string) {
	w.mu.Lock()
	list := w.mu.flight[seq]
	w.mu.Unlock()
	if int(index) < len(list) {
		w.cfg.Logger.Warn("the result was rejected", "layer", "L6", "task", list[index].TaskID, "reason", reason)
	}
}

// postponed is a settlement that will be resent at the given time.
type postponed struct {
	api.Settlement
	at time.Time
}

// postpone schedules a settlement for a retry, with backoff. Call with the lock held.
func (w *worker) postpone(s api.Settlement, e *api.Error) {
	pause := maxBackoff
	if h := w.mu.held[s.TaskID]; h != nil && h.epoch == s.Epoch {
		h.pause = min(max(2*h.pause, minBackoff), maxBackoff)
		pause = h.pause
	}
	wait := max(pause/2+rand.N(pause/2), min(time.Duration(e.After)*time.Millisecond, maxRetryAfter))
	w.mu.later = append(w.mu.later, postponed{s, time.Now().Add(wait)})
	w.resumeIn(wait)
}

// resumeIn makes sure that resume runs within wait. Call with the lock held.
func (w *worker) resumeIn(wait time.Duration) {
	wait = max(wait, resumeEvery)
	at := time.Now().Add(wait)
	if w.mu.again != nil {
		if !at.Before(w.mu.due) {
			return
		}
		w.mu.again.Stop()
	}
	w.mu.due = at
	w.mu.again = time.AfterFunc(wait, func() {
		w.mu.Lock()
		w.resume(time.Now())
		w.mu.Unlock()
		w.poke()
	})
}

// resume requeues the postponed settlements that are due at now, or all of them if now is zero.
// Call with the lock held.
func (w *worker) resume(now time.Time) {
	if w.mu.again != nil {
		w.mu.again.Stop()
		w.mu.again = nil
	}
	var rest []postponed
	next := time.Time{}
	for _, x := range w.mu.later {
		if now.IsZero() || !x.at.After(now) {
			w.mu.settle = append(w.mu.settle, x.Settlement)
			continue
		}
		if rest = append(rest, x); next.IsZero() || x.at.Before(next) {
			next = x.at
		}
	}
	if w.mu.later = rest; len(rest) > 0 {
		w.resumeIn(next.Sub(now))
	}
}

// cutResult removes a result that the node rejected. A completed exactly_once task still completes,
// with a placeholder result, because its effect has happened. Any other completed task fails.
// cutResult returns false if there is no result to remove.
func cutResult(s *api.Settlement, once bool, e *api.Error) bool {
	switch {
	case s.Verdict != "complete" && len(s.Result) > 0:
		s.Result = nil
	case s.Verdict != "complete" || len(s.Result) == 0 || string(s.Result) == resultTooLarge || string(s.Result) == resultRefused:
		return false
	case once && e.Status == 413:
		s.Result = json.RawMessage(resultTooLarge)
	case once:
		s.Result = json.RawMessage(resultRefused)
	default:
		s.Verdict, s.Result, s.Error, s.NoRetry = "fail", nil, "the result was refused: "+e.Detail, true
	}
	return true
}

// Placeholders for the rejected result of an effect that happened.
const (
	resultTooLarge = `{"result_too_large":true}`
	resultRefused  = `{"result_refused":true}`
)

// shrink removes the largest unacknowledged result after a node rejected a message as too large. It
// returns false if there is none.
func (w *worker) shrink(e *api.Error) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	var largest *api.Settlement
	look := func(list []api.Settlement) {
		for i := range list {
			if largest == nil || len(list[i].Result) > len(largest.Result) {
				largest = &list[i]
			}
		}
	}
	look(w.mu.settle)
	for _, list := range w.mu.flight {
		look(list)
	}
	if largest == nil || len(largest.Result) <= len(resultTooLarge) {
		return false
	}
	h := w.mu.held[largest.TaskID]
	size := len(largest.Result)
	if !cutResult(largest, h != nil && h.once, e) {
		return false
	}
	w.cfg.Logger.Warn("result too large for a message", "layer", "L2", "task", largest.TaskID, "bytes", size, "detail", e.Detail)
	return true
}
