package proxy

import (
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/node/internal/cluster/meter"
	"github.com/quorate/quorate/node/internal/egress/metering"
	"github.com/quorate/quorate/node/internal/egress/telemetry"
	"github.com/quorate/quorate/node/internal/spec"
)

// Limits on the label values of the usage metrics. Calls beyond them are counted under [meter.Other].
const (
	maxLabelSets   = 500 // combinations of fleet, credential and model
	maxLabelsOfOne = 50  // of one credential, so that its callers cannot use up the others' labels
)

// count adds a call to the metrics.
func (n *Proxy) count(fleet, credential string, charge *metering.Charge) {
	labels := usageLabels{fleet: meter.Other, credential: credential}
	if n.fleets.Of(fleet) != nil {
		labels.fleet = fleet
	}
	if charge.Tokens()|charge.Nano != 0 { // a rejected request can name any model
		labels.model = charge.Model
	}
	n.metrics.add(labels, charge)
}

// observe reports a finished model call as a span.
func (n *Proxy) observe(c *call, r *http.Request, charge *metering.Charge, took time.Duration) {
	if n.spans == nil || c.quote.Free || c.quote.Model == "" && charge.Tokens() == 0 {
		return
	}
	payer := c.payer()
	x := telemetry.ModelCall{Parent: payer.Trace, State: payer.State, Took: took, Origin: c.origin, Path: c.place.escaped, Status: c.status,
		Credential: c.name, Agent: c.who.Agent, Fleet: c.who.Fleet, Task: payer.Task, RequestModel: c.quote.Model, Charge: *charge}
	if own := r.Header.Get("Traceparent"); spec.IsTraceparent(own) {
		x.Parent, x.State = own, spec.CleanTracestate(strings.Join(r.Header["Tracestate"], ","))
	}
	n.spans.RecordModelCall(&x)
}

type usageLabels struct{ fleet, credential, model string }

// usageSeries holds the counters of one set of labels.
type usageSeries struct{ calls, in, out, cost, estimated, unpriced prometheus.Counter }

// usageMetrics counts the calls through this node.
type usageMetrics struct {
	calls, tokens, cost, estimated, unpriced *prometheus.CounterVec

	mu           sync.Mutex
	series       map[usageLabels]*usageSeries
	byCredential map[string]int // number of series
}

func newUsageMetrics(r prometheus.Registerer) *usageMetrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
		r.MustRegister(v)
		return v
	}
	m := &usageMetrics{series: map[usageLabels]*usageSeries{}, byCredential: map[string]int{},
		calls:     counter("quorate_l2_proxy_calls_total", "Calls that this node proxied.", "fleet", "credential", "model"),
		tokens:    counter("quorate_l2_proxy_tokens_total", "Model tokens of the calls that this node proxied; direction is input or output.", "fleet", "credential", "model", "direction"),
		cost:      counter("quorate_l2_proxy_cost_total", "Cost of the calls that this node proxied, in the currency of the prices.", "fleet", "credential", "model"),
		estimated: counter("quorate_l2_proxy_estimated_cost_total", "The part of the proxied calls' cost whose usage the origin did not report.", "fleet", "credential", "model"),
		unpriced:  counter("quorate_l2_proxy_unpriced_cost_total", "The part of the proxied calls' cost whose model has no price.", "fleet", "credential", "model")}
	m.of(usageLabels{meter.Other, meter.Other, meter.Other}) // the metrics exist before the first call
	return m
}

func (m *usageMetrics) of(l usageLabels) *usageSeries {
	m.mu.Lock()
	defer m.mu.Unlock()
	if s := m.series[l]; s != nil {
		return s
	}
	if m.byCredential[l.credential] >= maxLabelsOfOne {
		l.fleet, l.model = meter.Other, meter.Other
	}
	if m.series[l] == nil && len(m.series) >= maxLabelSets {
		l = usageLabels{meter.Other, meter.Other, meter.Other}
	}
	if m.series[l] == nil {
		v := []string{l.fleet, l.credential, l.model}
		m.series[l] = &usageSeries{m.calls.WithLabelValues(v...), m.tokens.WithLabelValues(l.fleet, l.credential, l.model, "input"),
			m.tokens.WithLabelValues(l.fleet, l.credential, l.model, "output"), m.cost.WithLabelValues(v...), m.estimated.WithLabelValues(v...), m.unpriced.WithLabelValues(v...)}
		m.byCredential[l.credential]++
	}
	return m.series[l]
}

func (m *usageMetrics) add(l usageLabels, charge *metering.Charge) {
	s, money := m.of(l), float64(charge.Nano)/1e9
	s.calls.Inc()
	s.in.Add(float64(charge.In))
	s.out.Add(float64(charge.Out))
	s.cost.Add(money)
	if charge.Estimated {
		s.estimated.Add(money)
	}
	if charge.Unpriced {
		s.unpriced.Add(money)
	}
}
