package telemetry

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/egress/dial"
)

// Limits of retries.
const (
	firstRetry       = time.Second
	slowestRetry     = 30 * time.Second
	retryFor         = 5 * time.Minute // for one batch
	maxResponseBytes = 64 << 10
)

// exporter queues spans and sends them to the collector in batches.
type exporter struct {
	cfg      *Config
	client   *http.Client
	log      *slog.Logger
	resource resource
	scope    scope

	queue    chan *span
	stopping chan struct{}          // closed to send what is queued and then stop
	stopped  chan struct{}          // closed when run returns
	failure  atomic.Pointer[string] // why the last request failed or was partly rejected; nil if it succeeded

	sent, dropped, rejected prometheus.Counter
}

func newExporter(cfg *Config, transport http.RoundTripper, log *slog.Logger, spans *prometheus.CounterVec) *exporter {
	// A redirect must not take the headers, which may hold a key, to another host.
	client := &http.Client{Transport: transport, CheckRedirect: func(to *http.Request, via []*http.Request) error {
		if to.URL.Host != cfg.url.Host || to.Method != http.MethodPost || len(via) > 3 {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	return &exporter{cfg: cfg, client: client, log: log, queue: make(chan *span, cfg.queue), stopping: make(chan struct{}), stopped: make(chan struct{}),
		sent: spans.WithLabelValues("sent"), dropped: spans.WithLabelValues("dropped"), rejected: spans.WithLabelValues("rejected")}
}

// add queues a span without blocking.
func (x *exporter) add(s *span) {
	select {
	case x.queue <- s:
	default:
		x.dropped.Inc()
	}
}

// run sends a batch whenever it is full or the schedule delay has passed.
func (x *exporter) run(ctx context.Context) {
	defer close(x.stopped)
	var batch []*span
	due := time.NewTicker(x.cfg.delay)
	defer due.Stop()
	for last := false; !last; {
		select {
		case <-ctx.Done():
			return
		case s := <-x.queue:
			if batch = append(batch, s); len(batch) < x.cfg.batch {
				continue
			}
		case <-due.C:
		case <-x.stopping:
			last = len(x.queue) == 0
		}
		for len(batch) < x.cfg.batch && len(x.queue) > 0 {
			batch = append(batch, <-x.queue)
		}
		if len(batch) > 0 && contain.Call(x.log, "span export", func() error { return x.deliver(ctx, batch) }) != nil {
			x.dropped.Add(float64(len(batch)))
		}
		batch = nil
	}
}

// retryable is a failure after which the specification asks for another try.
type retryable struct {
	error
	after time.Duration // from Retry-After; 0 if there was none
}

// deliver sends a batch until the collector has accepted or permanently refused it.
func (x *exporter) deliver(ctx context.Context, batch []*span) error {
	body, err := x.encode(batch)
	if err != nil {
		return err
	}
	giveUp, hurry := time.Now().Add(retryFor), x.stopping
	for backoff := firstRetry; ; backoff = min(2*backoff, slowestRetry) {
		partial, err := x.post(ctx, body)
		if err == nil { // a partial success must not be retried
			rejected := min(max(partial.rejected, 0), int64(len(batch)))
			x.rejected.Add(float64(rejected))
			x.sent.Add(float64(int64(len(batch)) - rejected))
			x.note(partial.problem())
			return nil
		}
		x.note(err)
		again, ok := errors.AsType[*retryable](err)
		if !ok || ctx.Err() != nil {
			return err
		}
		wait, shortcut := backoff/2+rand.N(backoff/2), hurry
		if again.after > 0 {
			wait, shortcut = again.after, nil
		}
		expired := wait > time.Until(giveUp)
		select { // also if the batch has expired, because Retry-After applies to the next one too
		case <-time.After(min(wait, retryFor)):
		case <-shortcut:
			hurry, backoff = nil, firstRetry/4
		case <-ctx.Done():
			return err
		}
		if expired {
			return err
		}
	}
}

// note keeps the outcome of a request for the health check, and logs each change between success and failure.
func (x *exporter) note(err error) {
	var now *string
	if err != nil {
		now = new(err.Error())
	}
	switch was := x.failure.Swap(now); {
	case was == nil && now != nil:
		x.log.Warn("span export failed", "layer", "L2", "endpoint", x.cfg.url.Redacted(), "error", err)
	case was != nil && now == nil:
		x.log.Info("span export recovered", "layer", "L2", "endpoint", x.cfg.url.Redacted())
	}
}

func (x *exporter) encode(batch []*span) (b []byte, err error) {
	if x.cfg.protobuf {
		b = encodeProtobuf(x.resource, x.scope, batch)
	} else {
		b, err = json.Marshal(export{[]resourceSpans{{Resource: x.resource, ScopeSpans: []scopeSpans{{Scope: x.scope, Spans: batch}}}}})
	}
	if err != nil || !x.cfg.gzip {
		return b, err
	}
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, err = z.Write(b)
	err = cmp.Or(err, z.Close())
	return packed.Bytes(), err
}

const protobufType = "application/x-protobuf"

// post makes one request.
func (x *exporter) post(ctx context.Context, body []byte) (partialSuccess, error) {
	ctx, cancel := context.WithTimeout(ctx, x.cfg.timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, x.cfg.url.String(), bytes.NewReader(body))
	if err != nil {
		return partialSuccess{}, err
	}
	req.Header = x.cfg.header.Clone()
	req.Header.Set("User-Agent", cmp.Or(req.Header.Get("User-Agent"), "quorate/"+x.scope.Version))
	if req.Header.Set("Content-Type", "application/json"); x.cfg.protobuf {
		req.Header.Set("Content-Type", protobufType)
	}
	if x.cfg.gzip {
		req.Header.Set("Content-Encoding", "gzip")
	}
	resp, err := x.client.Do(req)
	if e, ok := errors.AsType[*url.Error](err); ok {
		return partialSuccess{}, &retryable{error: e.Err} // without the URL, whose query may hold a key
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes)) // the status alone says whether the batch was accepted
	err = fmt.Errorf("the collector returned %s", resp.Status)
	switch resp.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return partialSuccess{}, &retryable{err, dial.BackoffOf(resp, b, time.Now()).Delay}
	}
	if resp.StatusCode >= 300 {
		return partialSuccess{}, err
	}
	return parseResponse(b, strings.HasPrefix(resp.Header.Get("Content-Type"), protobufType)), nil
}

// partialSuccess describes the spans of an accepted request that the collector has discarded.
type partialSuccess struct {
	rejected int64
	message  string
}

func (p partialSuccess) problem() error {
	if p.rejected <= 0 && p.message == "" {
		return nil
	}
	return fmt.Errorf("the collector rejected %d spans: %.200q", p.rejected, p.message)
}

// parseResponse reads an ExportTraceServiceResponse. An unreadable one counts as a full success.
func parseResponse(b []byte, protobuf bool) partialSuccess {
	if protobuf {
		return parseProtobufResponse(b)
	}
	var r struct {
		PartialSuccess struct {
			RejectedSpans json.Number // a string or a number
			ErrorMessage  string
		}
	}
	_ = json.Unmarshal(b, &r)
	n, _ := r.PartialSuccess.RejectedSpans.Int64()
	return partialSuccess{n, r.PartialSuccess.ErrorMessage}
}
