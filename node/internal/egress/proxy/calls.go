package proxy

import (
	"context"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits on the batching of audit records. One log entry per call would cost more than the call
// itself.
const (
	recordEvery    = 500 * time.Millisecond
	maxUnrecorded  = 1 << 16 // enough to buffer 5,000 calls/s for 13 s while there is no leader
	callsInCommand = 1 << 10 // calls per log entry, about 256 KiB
	recordWithin   = 10 * time.Second
	flushWithin    = 2 * time.Second
)

// calls buffers finished calls until they are written to the audit log.
type calls struct {
	batchReady chan struct{} // capacity 1; signals a full batch
	number     uint64        // sequence number of the last command; only Proxy.record uses it
	mu         sync.Mutex
	list       []ledger.Call
}

func (c *calls) full() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.list) >= maxUnrecorded
}

func (c *calls) add(x ledger.Call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.list = append(c.list, x); len(c.list) == callsInCommand {
		route.Wake(c.batchReady)
	}
}

// takeBatch removes and returns the oldest batch of calls.
func (c *calls) takeBatch() (list []ledger.Call) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := min(len(c.list), callsInCommand)
	list = append(list, c.list[:k]...)
	if c.list = append(c.list[:0], c.list[k:]...); len(c.list) == 0 {
		c.list = nil
	}
	return list
}

// recordLoop writes buffered calls to the audit log, in order and exactly once.
func (n *Proxy) recordLoop() {
	t := n.Ticker(recordEvery)
	defer t.Stop()
	for {
		select {
		case <-n.Ctx.Done():
			return
		case <-t.C:
		case <-n.calls.batchReady:
		}
		for list := n.calls.takeBatch(); len(list) > 0; list = n.calls.takeBatch() {
			if !n.record(n.Ctx, list) {
				return
			}
		}
	}
}

// record writes calls to the ledger, retrying until it gets an outcome. It returns false if ctx is
// done first.
func (n *Proxy) record(ctx context.Context, list []ledger.Call) bool {
	n.calls.number = max(n.calls.number+1, uint64(n.LedgerMillis())<<10) // stays increasing across restarts
	c := &ledger.CallsMade{Node: n.ID.RaftID, Number: n.calls.number, Calls: list}
	for ctx.Err() == nil {
		one, cancel := context.WithTimeout(ctx, recordWithin)
		a := n.Do(one, spec.ControlShard, []ledger.Command{c})[0]
		cancel()
		if a.Err == nil && a.Outcome.Code == ledger.OK {
			return true
		}
		if a.Err == nil {
			n.Cfg.Logger.Error("failed to record proxied calls in the audit log", "layer", "L2", "calls", len(list), "reason", a.Outcome.Detail)
			return true
		}
		_ = n.Pause(ctx, nil)
	}
	return false
}

// Flush records the remaining buffered calls at shutdown.
func (n *Proxy) Flush(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, flushWithin)
	defer cancel()
	n.awaitFollowed(ctx)
	for list := n.calls.takeBatch(); len(list) > 0 && n.record(ctx, list); list = n.calls.takeBatch() {
	}
}
