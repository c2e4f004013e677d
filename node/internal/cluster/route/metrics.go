package route

import (
	"runtime"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/quorate/quorate/node/internal/contain"
)

// metrics holds a node's counters. Gauges are computed at scrape time. Metric names include the
// layer: quorate_l5_… is coordination.
type metrics struct {
	Registry  *prometheus.Registry
	Submitted prometheus.Counter
	Leased    prometheus.Counter
	Settled   *prometheus.CounterVec
	Completed prometheus.Counter // cached child of Settled for the hot path

	RollbacksFailed prometheus.Counter
	ApplyWaits      prometheus.Histogram
}

// ProcessMetrics returns a registry with the metrics common to all nodes, including non-members.
func ProcessMetrics(version string) *prometheus.Registry {
	r := prometheus.NewRegistry()
	build := prometheus.NewGauge(prometheus.GaugeOpts{Name: "quorate_build_info", Help: "Build information in the labels. The value is always 1.",
		ConstLabels: prometheus.Labels{"version": version, "goversion": runtime.Version()}})
	build.Set(1)
	r.MustRegister(build, contain.Panics, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

func newMetrics(version string) *metrics {
	m := &metrics{
		Registry:  ProcessMetrics(version),
		Submitted: prometheus.NewCounter(prometheus.CounterOpts{Name: "quorate_l5_tasks_submitted_total", Help: "Tasks submitted through this node, including rejected ones."}),
		Leased:    prometheus.NewCounter(prometheus.CounterOpts{Name: "quorate_l5_leases_granted_total", Help: "Leases granted to agents through this node."}),
		Settled:   prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_l5_tasks_settled_total", Help: "Task attempts finished through this node, by verdict."}, []string{"verdict"}),
	}
	m.Completed = m.Settled.WithLabelValues("complete")
	m.RollbacksFailed = prometheus.NewCounter(prometheus.CounterOpts{Name: "quorate_l7_rollbacks_failed_total", Help: "Failed rollbacks on shards led by this node."})
	m.ApplyWaits = prometheus.NewHistogram(prometheus.HistogramOpts{Name: "quorate_l5_apply_wait_seconds",
		Help:    "Time that applying an entry waited for a lock held by a checkpoint or reader, when contended.",
		Buckets: []float64{.0001, .0005, .001, .002, .005, .01, .02, .05, .1, .5}})
	m.Registry.MustRegister(m.ApplyWaits, m.RollbacksFailed, m.Submitted, m.Leased, m.Settled)
	return m
}
