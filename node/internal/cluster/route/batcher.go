package route

import (
	"context"
	"slices"
	"sync"

	"github.com/quorate/quorate/node/internal/contain"
)

// Batcher combines the requests of concurrent callers. One batch per key is in flight at a time, and requests
// that arrive meanwhile form the next. A lone request is thus sent at once, and batches grow with the load.
type Batcher[Q, R any] struct {
	router *Router
	limit  int
	send   func(ctx context.Context, key uint32, list []Q) []R

	mu struct {
		sync.Mutex
		waiting map[uint32][]*batchCall[Q, R] // has an entry, possibly empty, for each key with a running sender
	}
}

// batchCall is one caller's part of a batch.
type batchCall[Q, R any] struct {
	list    []Q
	results []R // set before done is closed
	done    chan struct{}
}

// NewBatcher returns a Batcher that passes up to limit requests at a time to send. The context of send ends
// after CallTimeout. It returns one result per request, or nil if the whole batch failed.
func NewBatcher[Q, R any](n *Router, limit int, send func(ctx context.Context, key uint32, list []Q) []R) *Batcher[Q, R] {
	b := &Batcher[Q, R]{router: n, limit: limit, send: send}
	b.mu.waiting = map[uint32][]*batchCall[Q, R]{}
	return b
}

// Do sends list, which must be within the limit, and returns one result per request. It returns nil if the batch
// failed, CallTimeout elapsed, ctx is done or the node stops. Requests that were not sent by then are never sent.
func (b *Batcher[Q, R]) Do(ctx context.Context, key uint32, list []Q) []R {
	c := &batchCall[Q, R]{list: list, done: make(chan struct{})}
	b.mu.Lock()
	waiting, sending := b.mu.waiting[key]
	b.mu.waiting[key] = append(waiting, c)
	b.mu.Unlock()
	if !sending {
		b.router.Background(func() { b.run(key) })
	}
	select {
	case <-c.done:
		return c.results
	case <-ctx.Done():
	case <-b.router.Ctx.Done():
	case <-b.router.callTimeouts.After(b.router.OperationTimeout()):
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.mu.waiting[key], c); i >= 0 {
		b.mu.waiting[key] = slices.Delete(b.mu.waiting[key], i, i+1)
	}
	return nil
}

// run sends batches until no caller is waiting.
func (b *Batcher[Q, R]) run(key uint32) {
	for calls, list := b.next(key); len(calls) > 0; calls, list = b.next(key) {
		var results []R
		ctx, cancel := b.router.WithCallTimeout(b.router.Ctx)
		_ = contain.Run(b.router.Cfg.Logger, "batch", func() { results = b.send(ctx, key, list) }) // a panic fails only this batch
		cancel()
		complete := len(results) == len(list)
		for _, c := range calls {
			if k := len(c.list); complete {
				c.results, results = results[:k:k], results[k:]
			}
			close(c.done)
		}
	}
}

// next dequeues the calls of one batch and returns their requests. If there are none, the sender must exit.
func (b *Batcher[Q, R]) next(key uint32) (calls []*batchCall[Q, R], list []Q) {
	b.mu.Lock()
	defer b.mu.Unlock()
	waiting := b.mu.waiting[key]
	if len(waiting) == 0 {
		delete(b.mu.waiting, key)
		return nil, nil
	}
	k, size := 1, len(waiting[0].list)
	for ; k < len(waiting) && size+len(waiting[k].list) <= b.limit; k++ {
		size += len(waiting[k].list)
	}
	list = make([]Q, 0, size)
	for _, c := range waiting[:k] {
		list = append(list, c.list...)
	}
	b.mu.waiting[key] = waiting[k:]
	return waiting[:k], list
}
