package schedule

import (
	"encoding/hex"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/resource"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Service stores schedules, and runs those of the shards that its node leads.
type Service struct {
	*route.Router
	definitions resource.Kind[definition]
	fleets      *fleet.Service
	tasks       *tasks.Tasks
	started     time.Time // by the node's monotonic clock

	changes atomic.Uint64  // counts the changes of the local replica's resources
	changed route.Notifier // rings after each

	failedRuns sync.Map // shard → *failedRunsCache

	metrics struct {
		times *prometheus.CounterVec
		delay prometheus.Histogram
	}
}

// New returns the schedule service of r's node.
func New(r *route.Router, store *resource.Store, fleets *fleet.Service, submit *tasks.Tasks) *Service {
	s := &Service{Router: r, definitions: resource.NewKind[definition](store, control.ScheduleResource), fleets: fleets, tasks: submit, started: r.Cfg.Now()}
	r.Control.Watch(control.TableResources, func() {
		s.changes.Add(1)
		s.changed.Ring()
	})
	route.Handle(r, route.MethodScheduleCursors, s.cursorsHere)
	s.metrics.times = prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_l5_schedule_times_total",
		Help: "Scheduled times that this node handled, by outcome: fired, skipped or rejected."}, []string{"outcome"})
	for _, outcome := range []string{api.FiringFired, api.FiringSkipped, api.FiringRejected} {
		s.metrics.times.WithLabelValues(outcome)
	}
	s.metrics.delay = prometheus.NewHistogram(prometheus.HistogramOpts{Name: "quorate_l5_schedule_delay_seconds",
		Help: "Time from a scheduled time to the commit of its task.", Buckets: []float64{.01, .1, 1, 10, 60, 3600}})
	r.Counters.Registry.MustRegister(s.metrics.times, s.metrics.delay, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "quorate_l5_schedules",
		Help: "Schedules in the cluster, including paused ones."}, func() float64 { return float64(len(s.stored())) }))
	return s
}

// Run starts one runner for each task shard.
func (s *Service) Run() {
	for shard := uint32(1); shard < s.FoundingShards; shard++ {
		s.Loop(func() { (&runner{Service: s, shard: shard}).run() })
	}
}

// stored returns the definitions in the local control replica, sorted by fleet and name.
func (s *Service) stored() (all []*control.Resource) {
	s.Control.View(func(c *control.Control) { all = c.Resources(control.ScheduleResource) })
	return all
}

// cluster returns the cluster's ID, which a restore changes.
func (s *Service) cluster() string { return hex.EncodeToString(s.ID.ClusterID[:8]) }

func (s *Service) now() int64 { return s.Cfg.Clock.Calendar().Unix() }
