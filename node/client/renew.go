package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/internal/hostclock"
)

// Renewer confirms and renews leases. An embedded node implements it.
type Renewer interface {
	Start(ctx context.Context, id string, claim api.Claim) (api.Renewal, error)
	Renew(ctx context.Context, id string, claim api.Claim) (api.Renewal, error)
}

// A renewal without a response is sent again after a quarter of the renewal interval,
// within these bounds.
const (
	minHedge = 50 * time.Millisecond
	maxHedge = time.Second
)

// renewal is one start or renew request.
type renewal struct {
	task  string
	claim api.Claim
	start bool
	every time.Duration // the lease's renewal interval
	// session is set if a session renews the lease too. The worker may then forget the lease only once it has ended.
	session bool
}

// send repeats the request until it is acknowledged or rejected, or ctx is done. Requests are
// hedged: a slow one stays open while the next is sent, so neither a frozen node nor a slow link
// loses the lease. next returns the Renewer for each request.
func (r renewal) send(ctx context.Context, next func() Renewer) (time.Time, error) {
	type response struct {
		sent time.Time
		err  error
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	responses := make(chan response)
	hedge, pause := min(max(r.every/4, minHedge), maxHedge), minBackoff
	again := time.NewTimer(0)
	defer again.Stop()
	var last error
	for {
		select {
		case <-ctx.Done():
			return time.Time{}, errors.Join(last, context.Cause(ctx))
		case <-again.C:
			via := next()
			calls.Go(func() {
				sent := time.Now()
				err := r.sendOnce(ctx, via)
				select {
				case responses <- response{sent, err}:
				case <-ctx.Done():
				}
			})
			again.Reset(hedge)
		case got := <-responses:
			if got.err == nil {
				return got.sent, nil
			}
			last = got.err
			if leaseRefused(last) && (!r.session || leaseEnded(last)) {
				return time.Time{}, fmt.Errorf("%w: %w", ErrRevoked, last)
			}
			again.Reset(pause)
			pause = min(2*pause, hedge)
		}
	}
}

func (r renewal) sendOnce(ctx context.Context, via Renewer) (err error) {
	if r.start {
		_, err = via.Start(ctx, r.task, r.claim)
	} else {
		_, err = via.Renew(ctx, r.task, r.claim)
	}
	return err
}

// leaseRefused reports whether err is a rejection by the cluster, rather than a failure of one node
// or proxy.
func leaseRefused(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && e.Retry == api.RetryNo && e.Status < http.StatusInternalServerError && e.Code != "unexpected_answer"
}

// leaseEnded reports whether a rejection is about the task, rather than about the caller or the address.
func leaseEnded(err error) bool {
	e, ok := errors.AsType[*api.Error](err)
	return ok && (e.Status == http.StatusConflict || e.Status == http.StatusNotFound || e.Status == http.StatusGone)
}

// nodeRenewer sends a request to one node, and prefers that node from then on if it acknowledges.
type nodeRenewer struct {
	c         *Client
	at        *endpoint
	preferred *atomic.Pointer[endpoint]
}

// Start implements Renewer.
func (n nodeRenewer) Start(ctx context.Context, id string, claim api.Claim) (api.Renewal, error) {
	return n.post(ctx, id, "/start", claim)
}

// Renew implements Renewer.
func (n nodeRenewer) Renew(ctx context.Context, id string, claim api.Claim) (api.Renewal, error) {
	return n.post(ctx, id, "/renew", claim)
}

func (n nodeRenewer) post(ctx context.Context, id, verb string, claim api.Claim) (r api.Renewal, err error) {
	body, err := encode(claim)
	if err != nil {
		return r, err
	}
	if err = n.c.attempt(ctx, requestTimeout, n.at, http.MethodPost, "/v1/tasks/"+segment(id)+verb, body, &r); err == nil {
		n.preferred.Store(n.at)
	}
	return r, err
}

// batchRenewer is a nodeRenewer whose renewals join a batch if they can.
type batchRenewer struct {
	nodeRenewer
	every time.Duration
}

// Renew implements Renewer. Its result may be empty.
func (b batchRenewer) Renew(ctx context.Context, id string, claim api.Claim) (api.Renewal, error) {
	err := b.c.renewInBatch(ctx, b.at, id, claim, b.every)
	if errors.Is(err, errNotBatched) {
		return b.nodeRenewer.Renew(ctx, id, claim)
	}
	return api.Renewal{}, err
}

// renewAnywhere sends r to the preferred node, and then to each of the others in turn.
// It skips none: a node that was unreachable a moment ago may be the only one left.
func (c *Client) renewAnywhere(ctx context.Context, preferred *atomic.Pointer[endpoint], r renewal) (time.Time, error) {
	nodes := c.nodes.endpoints()
	first := max(slices.Index(nodes, preferred.Load()), 0)
	i := first - 1
	return r.send(ctx, func() Renewer {
		i++
		via := nodeRenewer{c, nodes[i%len(nodes)], preferred}
		if i == first {
			return batchRenewer{via, r.every}
		}
		return via
	})
}

func (c *Client) renewFunc(r renewal) renewFunc {
	return func(ctx context.Context) (time.Time, error) { return c.renewAnywhere(ctx, &c.nodes.at, r) }
}

// KeepLease renews the lease of a started task until ctx is done. The argument sure is the time
// until which the lease is known to be valid, and lasts is its duration: each acknowledged renewal
// extends the lease from the time when that renewal was sent. If the lease has expired or may have,
// KeepLease calls stop once with [ErrRevoked]. The work must then stop, because another agent may
// hold the task.
func (c *Client) KeepLease(ctx context.Context, id string, claim api.Claim, lasts time.Duration, sure time.Time, stop context.CancelCauseFunc) {
	k := &leaseClock{cancel: stop, origin: sure.Add(-lasts), usable: lasts, every: max(lasts/renewDivisor, minRenewal)}
	k.skipped.Store(int64(hostclock.Skipped()))
	k.keep(ctx, c.renewals.origin, c.renewFunc(renewal{task: id, claim: claim, every: k.every}))
}
