package route

import (
	"runtime"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/quorate/quorate/node/internal/contain"
)

// metrics are a node's counters; gauges are read from the node when scraped.
// Names carry their layer: quorate_l5_… is coordination.
type metrics struct {
	Registry  *prometheus.Registry
	Submitted prometheus.Counter
	Leased    prometheus.Counter
	Settled   *prometheus.CounterVec
	Completed prometheus.Counter // of settled, the one that counts most

	RollbacksFailed prometheus.Counter
	ApplyWaits      prometheus.Histogram
}

// ProcessMetrics are those of any node, a member or not.
func ProcessMetrics(version string) *prometheus.Registry {
	r := prometheus.NewRegistry()
	build := prometheus.NewGauge(prometheus.GaugeOpts{Name: "quorate_build_info", Help: "1; the labels say what runs.",
		ConstLabels: prometheus.Labels{"version": version, "goversion": runtime.Version()}})
	build.Set(1)
	r.MustRegister(build, contain.Panics, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

func newMetrics(version string) *metrics {
	m := &metrics{
		Registry:  ProcessMetrics(version),
		Submitted: prometheus.NewCounter(prometheus.CounterOpts{Name: "quorate_l5_tasks_submitted_total", Help: "Tasks submitted through this node, refused ones included."}),
		Leased:    prometheus.NewCounter(prometheus.CounterOpts{Name: "quorate_l5_leases_granted_total", Help: "Tasks handed to agents through this node."}),
		Settled:   prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_l5_tasks_settled_total", Help: "Attempts ended through this node, by verdict."}, []string{"verdict"}),
	}
	m.Completed = m.Settled.WithLabelValues("complete")
	m.RollbacksFailed = prometheus.NewCounter(prometheus.CounterOpts{Name: "quorate_l7_rollbacks_failed_total", Help: "Rollbacks that failed on shards led here."})
	m.ApplyWaits = prometheus.NewHistogram(prometheus.HistogramOpts{Name: "quorate_l5_apply_wait_seconds",
		Help:    "How long applying an entry waited for a checkpoint's step or a reader, when it had to.",
		Buckets: []float64{.0001, .0005, .001, .002, .005, .01, .02, .05, .1, .5}})
	m.Registry.MustRegister(m.ApplyWaits, m.RollbacksFailed, m.Submitted, m.Leased, m.Settled)
	return m
}
