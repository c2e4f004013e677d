package client

// The leases of one agent are renewed in one request. Their renewals are due at common times, and the first waits
// briefly for the others. A renewal that must be repeated is sent alone, so that it depends on no other shard.

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
)

// A batch stays open for a fraction of the renewal interval, up to maxGather.
const (
	gatherDivisor = 50
	maxGather     = 50 * time.Millisecond
)

// errNotBatched means that the renewal needs a request of its own.
var errNotBatched = errors.New("client: the renewal was not part of a batch")

// nextRenewal returns a time from a quarter of an interval to one interval after last. From the second renewal on, that
// is a whole number of intervals after origin.
func nextRenewal(origin, last time.Time, every time.Duration) time.Time {
	wait := every - max(last.Sub(origin), 0)%every
	if wait < every/4 {
		wait += every / 2
	}
	return last.Add(wait)
}

// renewalBatcher holds a client's open batches.
type renewalBatcher struct {
	origin time.Time // see nextRenewal

	mu   sync.Mutex // also guards the leases and waiters of each batch
	open map[renewalKey]*renewalBatch
}

type renewalKey struct {
	at     *endpoint
	agent  string
	gather time.Duration
}

type leaseClaim struct {
	api.Held
	LeaseSeconds float64 `json:"lease_seconds,omitempty"`
}

// renewalBatch is one request. Its last waiter cancels it and waits for done.
type renewalBatch struct {
	leases  []leaseClaim
	waiters int
	cancel  context.CancelFunc

	done     chan struct{} // closed when the fields below are set
	err      error
	response struct{ Leases []struct{ Error *api.Error } }
}

// renewInBatch renews a lease at one node, together with the agent's other leases that are due.
func (c *Client) renewInBatch(ctx context.Context, at *endpoint, id string, claim api.Claim, every time.Duration) error {
	if claim.Progress != nil {
		return errNotBatched
	}
	key := renewalKey{at, claim.AgentID, min(every/gatherDivisor, maxGather)}
	batch, i := c.renewals.join(c, key, leaseClaim{api.Held{TaskID: id, Epoch: claim.Epoch}, claim.LeaseSeconds})
	defer c.renewals.leave(key, batch)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-batch.done:
	}
	if batch.err != nil {
		return batch.err
	}
	if e := batch.response.Leases[i].Error; e != nil {
		return e
	}
	return nil
}

func (b *renewalBatcher) join(c *Client, key renewalKey, claim leaseClaim) (_ *renewalBatch, index int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	batch := b.open[key]
	if batch == nil || len(batch.leases) == api.MaxBatch {
		ctx, cancel := context.WithCancel(context.Background())
		batch = &renewalBatch{cancel: cancel, done: make(chan struct{})}
		b.open[key] = batch
		go func() {
			defer close(batch.done)
			batch.err = b.send(ctx, c, key, batch)
		}()
	}
	batch.waiters++
	batch.leases = append(batch.leases, claim)
	return batch, len(batch.leases) - 1
}

func (b *renewalBatcher) leave(key renewalKey, batch *renewalBatch) {
	b.mu.Lock()
	batch.waiters--
	last := batch.waiters == 0
	if last {
		b.close(key, batch)
	}
	b.mu.Unlock()
	if last {
		batch.cancel()
		<-batch.done
	}
}

// close lets no further lease join a batch. Call with the lock held.
func (b *renewalBatcher) close(key renewalKey, batch *renewalBatch) {
	if b.open[key] == batch {
		delete(b.open, key)
	}
}

func (b *renewalBatcher) send(ctx context.Context, c *Client, key renewalKey, batch *renewalBatch) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(key.gather):
	}
	b.mu.Lock()
	b.close(key, batch)
	b.mu.Unlock()
	if len(batch.leases) == 1 {
		return errNotBatched
	}
	body, err := encode(map[string]any{"agent_id": key.agent, "leases": batch.leases})
	if err != nil {
		return errNotBatched
	}
	err = c.attempt(ctx, requestTimeout, key.at, http.MethodPost, "/v1/leases/renew", body, &batch.response)
	if err != nil && retryable(err) {
		return err
	}
	if err != nil || len(batch.response.Leases) != len(batch.leases) { // an older node's 404 says nothing about a lease
		return errNotBatched
	}
	return nil
}

// WatchLease renews a lease at least once per interval, in one request with the agent's other leases. It returns the
// cluster's rejection, for example after a cancellation, or nil when ctx is done. Unlike [Client.KeepLease], it ignores outages.
func (c *Client) WatchLease(ctx context.Context, id string, claim api.Claim, interval time.Duration) *api.Error {
	interval = max(interval, minRenewal)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(time.Until(nextRenewal(c.renewals.origin, time.Now(), interval))):
		}
		err := c.renewInBatch(ctx, c.nodes.current(), id, claim, interval)
		if err != nil && ctx.Err() == nil && !leaseRefused(err) {
			_, err = c.Renew(ctx, id, claim)
		}
		if e, ok := errors.AsType[*api.Error](err); ok && leaseRefused(e) {
			return e
		}
	}
}
