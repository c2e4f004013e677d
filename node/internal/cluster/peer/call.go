package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// call is a pending Call. Only the goroutine that removes it from the callTable sends on its done channel,
// exactly once, so the struct can be pooled.
type call struct {
	done chan callResult // capacity 1
}

type callResult struct {
	status uint8
	broken bool   // the connection closed
	taken  uint64 // if the connection closed, the total bytes that the writer had dequeued
	body   []byte
}

var callPool = sync.Pool{New: func() any { return &call{done: make(chan callResult, 1)} }}

// callTable holds the pending calls of one connection.
type callTable struct {
	mu      sync.Mutex
	last    uint64
	waiting map[uint64]*call // nil after the connection closes
}

func (ct *callTable) add(c *call) (id uint64, ok bool) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	if ct.waiting == nil {
		return 0, false
	}
	ct.last++
	ct.waiting[ct.last] = c
	return ct.last, true
}

// remove removes and returns a call. It returns nil if another goroutine removed the call and will
// deliver the result.
func (ct *callTable) remove(id uint64) *call {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	c := ct.waiting[id]
	delete(ct.waiting, id)
	return c
}

// deliver delivers a response. Responses to abandoned calls are dropped.
func (ct *callTable) deliver(f *frame) {
	if c := ct.remove(f.id); c != nil {
		c.done <- callResult{status: f.kind, body: f.body}
	}
}

// fail fails all pending calls after the connection closes.
func (ct *callTable) fail(taken uint64) {
	ct.mu.Lock()
	all := ct.waiting
	ct.waiting = nil
	ct.mu.Unlock()
	for _, c := range all {
		c.done <- callResult{broken: true, taken: taken}
	}
}

// Call sends a request to a peer and waits for the response. The deadline of ctx is propagated to
// the peer.
//
// A handler error is returned as *RemoteError. ErrPeerDown, ErrOverloaded and ErrTooLarge mean that
// the request was not delivered. ErrCallLost means that the outcome is unknown; it wraps the
// context's error if that was the cause.
func (t *Transport) Call(ctx context.Context, to uint64, method uint8, body []byte) ([]byte, error) {
	return t.CallWithin(ctx, 0, to, method, body)
}

// CallWithin is Call with a timeout in addition to the deadline of ctx. A timeout of 0 means none.
// The timeout is extended while the connection is saturated.
func (t *Transport) CallWithin(ctx context.Context, timeout time.Duration, to uint64, method uint8, body []byte) ([]byte, error) {
	_, c := t.conn(to)
	if c == nil {
		return nil, ErrPeerDown
	}
	if len(body) > t.cfg.MaxFrameBytes {
		return nil, ErrTooLarge
	}
	left, limited := timeout, timeout > 0
	if d, ok := ctx.Deadline(); ok && (!limited || time.Until(d) <= timeout) {
		left, limited = time.Until(d), true
	}
	var millis uint32
	if limited {
		millis = uint32(min(max(left.Milliseconds(), 1), 1<<32-1))
	}
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("peer: call: %w", err)
	}
	return c.call(ctx, timeout, &frame{typ: typeRequest, kind: method, millis: millis, body: body})
}

// call sends a request, and waits for the response until ctx is done or the timeout, if any, expires.
func (c *conn) call(ctx context.Context, timeout time.Duration, f *frame) ([]byte, error) {
	w := callPool.Get().(*call)
	id, ok := c.calls.add(w)
	if !ok {
		callPool.Put(w)
		return nil, ErrPeerDown
	}
	f.id = id
	start, err := c.out.put(laneCall, f, c.compressAbove)
	if err != nil {
		if c.calls.remove(id) == nil {
			<-w.done // the connection closed concurrently
		}
		callPool.Put(w)
		return nil, err
	}
	a, err := c.awaitResult(ctx, timeout, w)
	if err != nil {
		if c.calls.remove(id) != nil {
			callPool.Put(w)
			_, _ = c.out.put(laneRaft, &frame{typ: typeCancel, id: id}, 0)
			return nil, fmt.Errorf("%w: %w", ErrCallLost, err)
		}
		a = <-w.done
	}
	callPool.Put(w)
	switch {
	case a.broken && start >= a.taken:
		return nil, ErrPeerDown // the request never left the send queue
	case a.broken:
		return nil, ErrCallLost
	case a.status == statusOK:
		return a.body, nil
	case a.status == statusOverloaded:
		return nil, ErrOverloaded
	case a.status == statusLost:
		return nil, fmt.Errorf("%w: the handler timed out or failed", ErrCallLost)
	}
	return nil, parseError(a.body)
}

func (c *conn) awaitResult(ctx context.Context, timeout time.Duration, w *call) (callResult, error) {
	var expired <-chan struct{}
	if timeout > 0 {
		expired = c.t.timeouts.After(timeout)
	}
	for began := time.Now(); ; {
		select {
		case a := <-w.done:
			return a, nil
		case <-ctx.Done():
			return callResult{}, ctx.Err()
		case <-expired:
		}
		left := c.t.extension(&c.progress, began, timeout)
		if left == 0 {
			return callResult{}, context.DeadlineExceeded
		}
		expired = After(left)
	}
}

// request runs the handler for a request, inline if possible and otherwise in a new goroutine.
func (c *conn) request(f *frame) {
	id, method, body := f.id, f.kind, f.body
	if c.serveInline(id, method, body) {
		return
	}
	if c.inflight.Add(1) > MaxInflightRequests {
		c.inflight.Add(-1)
		// If the queue is full, the caller waits until its deadline.
		_, _ = c.out.put(laneRaft, &frame{typ: typeResponse, id: id, kind: statusOverloaded}, 0)
		return
	}
	var ctx context.Context
	var cancel context.CancelFunc
	if f.millis > 0 {
		ctx, cancel = c.t.WithTimeout(c.ctx, time.Duration(f.millis)*time.Millisecond)
	} else {
		ctx, cancel = context.WithCancel(c.ctx)
	}
	c.running.Lock()
	c.running.cancel[id] = cancel
	c.running.Unlock()
	c.t.wg.Go(func() {
		out, err := c.handleRequest(ctx, method, body)
		c.running.Lock()
		delete(c.running.cancel, id)
		c.running.Unlock()
		cancel()
		c.respond(id, out, err)
		c.inflight.Add(-1)
	})
}

// respondNow is the non-blocking form of respond.
func (c *conn) respondNow(id uint64, out []byte, err error) {
	if err == nil && len(out) <= c.t.cfg.MaxFrameBytes {
		if _, err := c.out.put(laneRaft, &frame{typ: typeResponse, id: id, body: out}, c.compressAbove); !errors.Is(err, ErrOverloaded) {
			return // sent, or discarded because the connection closed
		}
	}
	go c.respond(id, slices.Clone(out), err) // exits when the queue has space or the connection closes
}

// respond queues a response and blocks while the queue is full. The response is discarded if the
// connection closes.
func (c *conn) respond(id uint64, out []byte, err error) {
	f := frame{typ: typeResponse, id: id, body: out}
	if err == nil && len(out) > c.t.cfg.MaxFrameBytes {
		err = &RemoteError{Code: "answer_too_large", Text: fmt.Sprintf("%d bytes, the limit is %d", len(out), c.t.cfg.MaxFrameBytes)}
	}
	if err != nil {
		var re *RemoteError
		switch {
		case errors.Is(err, ErrOverloaded):
			f.kind, f.body = statusOverloaded, nil
		case errors.Is(err, ErrCallLost), errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
			f.kind, f.body = statusLost, nil
		case errors.As(err, &re):
			f.kind, f.body = statusError, appendError(nil, re)
		default:
			f.kind, f.body = statusError, appendError(nil, &RemoteError{Code: CodeInternal, Text: err.Error()})
		}
		f.body = f.body[:min(len(f.body), c.t.cfg.MaxFrameBytes)]
	}
	_, _ = c.out.put(laneReply, &f, c.compressAbove)
}
