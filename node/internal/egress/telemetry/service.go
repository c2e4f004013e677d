package telemetry

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits of the export queue.
const (
	maxWaiting = 1 << 12 // spans; about 4 MiB in total
	maxBatch   = 512
	batchAfter = 5 * time.Second
	sendWithin = 10 * time.Second
	retryDelay = time.Second // delay before resubscribing to audit records after a failure
)

// Config configures span export.
type Config struct {
	Endpoint string   // OTLP collector URL; /v1/traces is appended
	Headers  []string // NAME=VALUE, percent-encoded as in OTEL_EXPORTER_OTLP_HEADERS
}

// Check validates the configuration and returns the first error.
func (c *Config) Check() error {
	if u, err := url.Parse(c.Endpoint); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return fmt.Errorf("endpoint %q must be a URL such as http://HOST:4318", c.Endpoint)
	}
	for _, h := range c.Headers {
		if name, value, ok := strings.Cut(h, "="); !ok || name == "" || strings.ContainsAny(name, " \t\r\n:") {
			return fmt.Errorf("header %q must have the form NAME=VALUE", name)
		} else if _, err := url.PathUnescape(value); err != nil {
			return fmt.Errorf("the value of header %s has invalid percent-encoding", name)
		}
	}
	return nil
}

// Telemetry exports a node's spans.
type Telemetry struct {
	*route.Router
	audit   *audit.Audit
	cfg     Config
	waiting chan span
	sent    prometheus.Counter
	dropped prometheus.Counter
}

// New returns the span exporter of r's node. Call Run to start it.
func New(r *route.Router, a *audit.Audit, cfg Config) *Telemetry {
	spans := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_l2_spans_total", Help: "Task spans by outcome: accepted by the collector (sent) or lost (dropped)."}, []string{"outcome"})
	r.Counters.Registry.MustRegister(spans)
	return &Telemetry{Router: r, audit: a, cfg: cfg, waiting: make(chan span, maxWaiting), sent: spans.WithLabelValues("sent"), dropped: spans.WithLabelValues("dropped")}
}

// Run starts exporting spans until the node stops.
func (n *Telemetry) Run() {
	n.Loop(n.follow)
	n.Loop(n.send)
}

func (n *Telemetry) follow() {
	for n.Ctx.Err() == nil {
		err := n.audit.Events(n.Ctx, api.EventRequest{Filter: api.AuditFilter{Shard: -1}}, func(string) {}, func(ev api.Event) error {
			if contain.Call(n.Cfg.Logger, "span", func() error { return n.take(ev) }) != nil {
				n.dropped.Inc()
			}
			return nil
		})
		if err != nil {
			n.Cfg.Logger.Warn("spans were lost: the exporter fell behind the audit log", "layer", "L2", "error", err)
		}
		select {
		case <-n.Ctx.Done():
		case <-time.After(retryDelay):
		}
	}
}

// take queues the spans for an audit record if this node leads the record's shard.
func (n *Telemetry) take(ev api.Event) error {
	r := &ev.Record
	if r.TaskID == "" || r.AssignedAt.IsZero() && r.To == "" {
		return nil
	}
	if leader, _ := n.Leaders.Of(r.Shard); leader != n.ID.RaftID {
		return nil
	}
	id, err := ledger.ParseTaskID(r.TaskID)
	m := n.TaskShard(r.Shard)
	if err != nil || m == nil {
		return nil
	}
	trace, created := "", time.Time{}
	if t, ok, err := m.TaskWith(id, ledger.PayloadContext); err == nil && ok {
		trace, _ = spec.Untraced(t.Spec.Context)
		created = spec.TimeOf(t.CreatedMillis)
	}
	for _, s := range spansOf(r, id, trace, created) {
		select {
		case n.waiting <- s:
		default:
			n.dropped.Inc()
		}
	}
	return nil
}

// send exports spans whenever a batch is full or batchAfter has elapsed.
func (n *Telemetry) send() {
	var batch []span
	away := false
	old := time.NewTicker(batchAfter)
	defer old.Stop()
	for {
		select {
		case <-n.Ctx.Done():
			return
		case s := <-n.waiting:
			if batch = append(batch, s); len(batch) < maxBatch {
				continue
			}
		case <-old.C:
		}
		if len(batch) == 0 {
			continue
		}
		err := contain.Call(n.Cfg.Logger, "span export", func() error { return n.post(batch) })
		if err != nil {
			n.dropped.Add(float64(len(batch)))
		} else {
			n.sent.Add(float64(len(batch)))
		}
		if (err != nil) != away {
			if away = err != nil; away {
				n.Cfg.Logger.Warn("span export failed; dropping spans until the collector recovers", "layer", "L2", "endpoint", n.cfg.Endpoint, "error", err)
			} else {
				n.Cfg.Logger.Info("span export recovered", "layer", "L2", "endpoint", n.cfg.Endpoint)
			}
		}
		batch = batch[:0]
	}
}

func (n *Telemetry) post(spans []span) error {
	b, err := json.Marshal(export{[]resourceSpans{{
		Resource:   resource{attributes("service.name", "quorate", "service.namespace", n.ID.Cluster, "service.instance.id", n.ID.NodeID, "service.version", n.Cfg.Version)},
		ScopeSpans: []scopeSpans{{Scope: scope{"quorate", n.Cfg.Version}, Spans: spans}},
	}}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(n.Ctx, sendWithin)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, strings.TrimSuffix(n.cfg.Endpoint, "/")+"/v1/traces", bytes.NewReader(b))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	for _, h := range n.cfg.Headers {
		name, value, _ := strings.Cut(h, "=")
		value, _ = url.PathUnescape(value) // validated by Check
		req.Header.Set(name, value)
	}
	answer, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(answer.Body, 1<<16)) // drain so that the connection can be reused
	if answer.StatusCode >= 300 {
		return fmt.Errorf("the collector returned %s", answer.Status)
	}
	return nil
}
