package link

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/linkwire"
)

// end is one of a link's two clusters. During a session, only its line and its reported carriers change.
type end struct {
	name   string
	client *client.Client
	ref    api.LinkRef
	log    *slog.Logger
	line   line
	pinned bool // see [linkwire.WithPinnedCA]

	maxPayload           int  // see [api.LinkConnected]; 0 if it is unknown
	acceptsConfirmations bool // of stopped copies; see [api.LinkCompare]
	reported             reportedCarriers
}

// call tries each of the cluster's nodes once. The link must learn of an outage, so that it stops taking tasks.
func call[In, Out any](ctx context.Context, e *end, request func(*client.Client, context.Context, In) (Out, error), in In) (Out, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	if e.pinned {
		ctx = linkwire.WithPinnedCA(ctx)
	}
	out, err := request(e.client, client.WithRetryObserver(api.WithCreator(ctx, ""), fail), in)
	if err == nil {
		return out, nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return out, fmt.Errorf("at the %s: %w", e.name, err)
}

func (e *end) connect(ctx context.Context, in api.LinkConnect) (api.LinkConnected, error) {
	in.LinkRef = e.ref
	began := time.Now()
	out, err := call(ctx, e, (*client.Client).LinkConnect, in)
	e.line.reset(out.Parts && e.isHub(), time.Since(began))
	e.maxPayload = out.MaxPayloadBytes
	e.acceptsConfirmations = out.Confirm
	e.line.carries = out.Carry && e.isHub()
	refusal, ok := errors.AsType[*api.Error](err)
	switch {
	case !ok:
		return out, err
	case in.Identity != nil && refusal.Status == http.StatusUnauthorized:
		refusal.Hint = fmt.Sprintf("the hub does not accept this link file; if it was restored from a backup, run quorate site add %s --reuse there; otherwise get a new file with quorate site replace %[1]s, or with quorate site add if the site was removed; to take back the uploads instead, run quorate site remove here", in.Site)
	case refusal.Code == "no_such_resource":
		refusal.Hint = "links need Quorate 0.3.0 or later; upgrade the " + e.name + "'s nodes"
	default:
		return out, err
	}
	return out, fmt.Errorf("at the %s: %w", e.name, refusal) // the message includes the hint
}

func (e *end) lease(ctx context.Context, in api.LinkLeaseRequest) (api.LinkLeases, error) {
	in.LinkRef = e.ref
	if e.line.parts {
		in.MaxKiB = e.line.receive.size() >> 10
		in.WaitSeconds = 0 // the default, which keeps an idle link's request as short as without max_kib
	}
	if e.line.carries {
		if closing := e.reported.take(); len(closing) > 0 {
			in.Close = &closing
		}
	}
	began := time.Now()
	out, err := call(e.line.compressing(ctx, in.Carriers || in.Watch), e, (*client.Client).LinkLease, in)
	if took := time.Since(began); took < targetTime { // a slower poll may have waited for a task
		e.line.receive.learn(leasesSize(&out), took)
	}
	return out, e.line.drain(err)
}

func (e *end) compare(ctx context.Context, in api.LinkCompare) (api.LinkState, error) {
	in.LinkRef = e.ref
	out, err := call(e.line.compressing(ctx, in.Digest != 0), e, (*client.Client).LinkCompare, in)
	return out, e.line.drain(err)
}

// exchange sends items in batches, and returns one result for each. wrap puts a batch into a request.
func exchange[T any](ctx context.Context, e *end, items []T, wrap func([]T) api.LinkExchange) ([]api.LinkResult, error) {
	results := make([]api.LinkResult, 0, len(items))
	for len(results) < len(items) {
		batch := items[len(results):min(len(results)+api.MaxBatch, len(items))]
		out, err := e.exchangeBatch(ctx, wrap(batch), len(batch))
		if err != nil {
			return nil, err
		}
		results = append(results, out.Results...)
	}
	return results, nil
}

// exchangeBatch sends one request, and returns a result for each of its items.
func (e *end) exchangeBatch(ctx context.Context, in api.LinkExchange, items int) (api.LinkResults, error) {
	in.LinkRef = e.ref
	out, err := e.exchangeOnce(ctx, in)
	if rejection, ok := errors.AsType[*api.Error](err); ok && rejection.Status == http.StatusRequestEntityTooLarge {
		return tooLarge(rejection, items), nil
	}
	if err == nil && len(out.Results) != items {
		err = fmt.Errorf("at the %s: got %d results for %d items", e.name, len(out.Results), items)
	}
	for _, warning := range out.Warnings {
		e.log.Warn(warning, "layer", "L5", "at", e.name)
	}
	return out, err
}

// tooLarge defers the items of a request that a proxy has refused, so that they hold up no others.
func tooLarge(rejection *api.Error, items int) (out api.LinkResults) {
	rejection.Retry = api.RetryLater
	for range items {
		out.Results = append(out.Results, api.LinkResult{Error: rejection})
	}
	return out
}
