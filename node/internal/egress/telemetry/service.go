package telemetry

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
	"github.com/quorate/quorate/node/internal/egress/dial"
	"github.com/quorate/quorate/node/internal/spec"
)

const (
	resubscribeAfter = time.Second // after a failure to read the audit records
	catchUpWithin    = 2 * time.Second
	flushWithin      = 5 * time.Second
)

// Telemetry exports a node's spans.
type Telemetry struct {
	*route.Router
	*exporter
	audit *audit.Audit

	seen     []atomic.Uint64 // by shard: the number of the last audit record that was handled
	advanced route.Notifier  // signalled when seen changes
	flush    sync.Once
}

// New returns the span exporter of r's node. Call Run to start it.
func New(r *route.Router, a *audit.Audit, cfg *Config) *Telemetry {
	spans := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_l2_spans_total",
		Help: "Spans by outcome: accepted by the collector (sent), discarded by it (rejected) or not delivered (dropped)."}, []string{"outcome"})
	r.Counters.Registry.MustRegister(spans)
	transport := dial.New(r.Cfg.Dial).Transport(true)
	transport.TLSClientConfig, transport.IdleConnTimeout = cfg.tls, time.Minute
	x := newExporter(cfg, transport, r.Cfg.Logger, spans)
	x.scope = scope{"quorate", r.Cfg.Version}
	x.resource = resourceOf(append([][2]string{{"service.name", "quorate"}, {"service.namespace", r.ID.Cluster}, {"service.instance.id", r.ID.NodeID}, {"service.version", r.Cfg.Version}}, cfg.resource...))
	return &Telemetry{Router: r, exporter: x, audit: a, seen: make([]atomic.Uint64, 1+ledger.MaxTaskShards)}
}

// resourceOf returns a resource with the last value of each attribute.
func resourceOf(pairs [][2]string) (r resource) {
	for _, p := range pairs {
		r.Attributes = append(slices.DeleteFunc(r.Attributes, func(a attribute) bool { return a.Key == p[0] }), attributes(p[0], p[1])...)
	}
	return r
}

// Run starts exporting spans until the node stops.
func (n *Telemetry) Run() {
	for _, text := range n.cfg.ignored {
		n.log.Warn(text, "layer", "L2")
	}
	subscribed := n.advanced.Next()
	n.Loop(n.follow)
	n.Loop(func() {
		defer n.client.CloseIdleConnections()
		n.run(n.Ctx)
	})
	select { // earlier records get no spans
	case <-subscribed:
	case <-n.Ctx.Done():
	}
}

// Check reports ignored settings and a collector that does not accept spans.
func (n *Telemetry) Check(_ context.Context, add route.AddCheck) {
	if len(n.cfg.ignored) > 0 {
		add(route.LayerCommunication, "span settings", route.CheckWarn, "correct the variables and restart the node", "%s", strings.Join(n.cfg.ignored, "; "))
	}
	if why := n.failure.Load(); why != nil {
		add(route.LayerCommunication, "span export", route.CheckWarn, "check the collector; it must accept OTLP over HTTP, usually on port 4318", "the last export to %s failed: %s", n.cfg.url.Host, *why)
	}
}

// CatchUp waits until the spans of all audit records so far are queued. A node that shuts down calls it while it still
// leads its shards. n may be nil.
func (n *Telemetry) CatchUp(ctx context.Context) {
	if n == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	for _, shard := range n.Store.Shards() {
		for head, wake := n.audit.Head(shard).Seq, n.advanced.Next(); n.leads(shard) && n.seen[shard].Load() < head; wake = n.advanced.Next() {
			select {
			case <-wake:
			case <-ctx.Done():
				return
			}
		}
	}
}

// Flush sends the queued spans and ends the export. n may be nil.
func (n *Telemetry) Flush(ctx context.Context) {
	if n == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, flushWithin)
	defer cancel()
	n.flush.Do(func() { close(n.stopping) })
	select {
	case <-n.stopped:
	case <-ctx.Done():
		n.log.Warn("spans were lost: the collector did not accept them before the shutdown", "layer", "L2", "endpoint", n.cfg.url.Redacted())
	}
}

func (n *Telemetry) leads(shard uint32) bool {
	leader, _ := n.Leaders.Of(shard)
	return leader == n.ID.RaftID
}

func (n *Telemetry) follow() {
	begin := func() {
		for _, shard := range n.Store.Shards() {
			n.seen[shard].Store(n.audit.Head(shard).Seq)
		}
		n.advanced.Ring()
	}
	for n.Ctx.Err() == nil {
		err := n.audit.LocalEvents(n.Ctx, begin, func(ev api.Event) error {
			if contain.Call(n.log, "span", func() error { return n.take(&ev.Record) }) != nil {
				n.dropped.Inc()
			}
			if ev.ID != "" {
				n.seen[ev.Record.Shard].Store(ev.Record.Seq)
				n.advanced.Ring()
			}
			return nil
		})
		if err != nil {
			n.log.Warn("spans were lost: the exporter fell behind the audit log", "layer", "L2", "error", err)
			n.advanced.Ring()
		}
		route.Sleep(n.Ctx, resubscribeAfter)
	}
}

// take queues the spans for an audit record if this node leads the record's shard.
func (n *Telemetry) take(r *api.Record) error {
	if r.TaskID == "" || r.AssignedAt.IsZero() && r.To == "" || !n.leads(r.Shard) {
		return nil
	}
	id, err := ledger.ParseTaskID(r.TaskID)
	m := n.TaskShard(r.Shard)
	if err != nil || m == nil || fleet.ClusterPaused(n.Router) {
		return nil
	}
	traced := tracedTask{id: id}
	if t, ok, err := m.TaskWith(id, task.PayloadContext); err == nil && ok {
		traced.parent, traced.state, _ = spec.TraceOf(t.Spec.Context)
		traced.undoCause = t.Steps.UndoCause
		traced.created = spec.TimeOf(t.CreatedMillis)
	}
	for _, s := range spansOf(&n.cfg.Sampler, r, traced) {
		n.add(s)
	}
	return nil
}
