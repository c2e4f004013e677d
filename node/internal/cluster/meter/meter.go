package meter

import (
	"math"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/streak"
)

// MaxFleets limits the fleets that have their own label value.
const MaxFleets = 100

// Other is the label value of all other fleets, and of callers without a fleet.
const Other = control.EveryFleet

// Meter holds a node's counters by fleet.
type Meter struct {
	r       *route.Router
	byFleet atomic.Pointer[map[string]*series] // copy-on-write; includes Other
	recent  recentErrors

	Streaks streak.Recorder // recent failures, for the health checks
}

// series holds the counters of one label value.
type series struct {
	submitted atomic.Uint64
	finished  [ledger.NumStates]atomic.Uint64
	denials   denials
}

// New returns the Meter of r's node and registers its metrics.
func New(r *route.Router, fleets *fleet.Service) *Meter {
	m := &Meter{r: r}
	m.byFleet.Store(&map[string]*series{Other: {}})
	fleets.Watch(func() { m.relabel(fleets) })
	r.Counters.Registry.MustRegister(m)
	return m
}

// relabel runs on the control shard's goroutine.
func (m *Meter) relabel(fleets *fleet.Service) {
	next := map[string]*series{}
	for name, s := range *m.byFleet.Load() {
		if name == Other || fleets.Of(name) != nil {
			next[name] = s
		}
	}
	for _, f := range fleets.All() {
		if next[f.FleetID] == nil && len(next) <= MaxFleets {
			next[f.FleetID] = &series{}
		}
	}
	m.byFleet.Store(&next)
}

func (m *Meter) of(fleet string) *series {
	all := *m.byFleet.Load()
	if s := all[fleet]; s != nil {
		return s
	}
	return all[Other]
}

// TasksReloaded implements [route.TaskObserver]. The shard's leader has counted the skipped events.
func (m *Meter) TasksReloaded(uint32) {}

// TasksChanged counts the tasks that were created or finished. Only the shard's leader counts them, so that the sum
// over all nodes is the cluster's total.
func (m *Meter) TasksChanged(shard uint32, events []task.Event) {
	if id, _ := m.r.Leaders.Of(shard); id != m.r.ID.RaftID {
		return
	}
	var s *series
	for i := range events {
		e := &events[i]
		if s == nil || e.Fleet != events[i-1].Fleet {
			s = m.of(e.Fleet)
		}
		if e.From == 0 {
			s.submitted.Add(1)
		}
		if e.State.Terminal() && e.From != e.State {
			s.finished[e.State].Add(1)
		}
	}
}

var (
	descSubmitted = prometheus.NewDesc("quorate_l5_fleet_tasks_submitted_total", "Tasks created in the shards that this node leads.", []string{"fleet"}, nil)
	descFinished  = prometheus.NewDesc("quorate_l5_fleet_tasks_finished_total", "Tasks that reached a final state in the shards that this node leads.", []string{"fleet", "state"}, nil)
	descTasks     = prometheus.NewDesc("quorate_l5_fleet_waiting_tasks", "Waiting tasks in the shards that this node leads.", []string{"fleet"}, nil)
	descBytes     = prometheus.NewDesc("quorate_l5_fleet_waiting_bytes", "Size of the waiting tasks in the shards that this node leads.", []string{"fleet"}, nil)
	descStored    = prometheus.NewDesc("quorate_l5_fleet_stored_bytes", "Size of all stored tasks in the shards that this node leads.", []string{"fleet"}, nil)
	descRefused   = prometheus.NewDesc("quorate_l7_fleet_quota_refusals_total", "Tasks that this node rejected because of a quota.", []string{"fleet", "quota"}, nil)
	descDenied    = prometheus.NewDesc("quorate_l7_requests_denied_total", "Requests and tasks that this node rejected with status 401 or 403, or because of a quota.", []string{"fleet", "code"}, nil)
)

// Describe implements prometheus.Collector.
func (m *Meter) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descSubmitted, descFinished, descTasks, descBytes, descStored, descRefused, descDenied} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (m *Meter) Collect(ch chan<- prometheus.Metric) {
	all := *m.byFleet.Load()
	waiting := map[string]task.Waiting{}
	stored := map[*series]int64{}
	for shard := range m.r.LedHere() {
		if machine := m.r.TaskShard(shard); machine != nil {
			machine.View(func(t *task.Tasks) {
				for name, bytes := range t.StoredBytes() {
					stored[m.of(name)] += bytes
				}
			})
		}
		for name, w := range Waiting(m.r, shard, "") {
			if all[name] == nil {
				name = Other
			}
			waiting[name] = task.Waiting{Tasks: waiting[name].Tasks + w.Tasks, Bytes: waiting[name].Bytes + w.Bytes}
		}
	}
	for name, s := range all {
		counter := func(d *prometheus.Desc, n uint64, labels ...string) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), append([]string{name}, labels...)...)
		}
		counter(descSubmitted, s.submitted.Load())
		for state := range ledger.State(ledger.NumStates) {
			if state.Terminal() {
				counter(descFinished, s.finished[state].Load(), state.String())
			}
		}
		ch <- prometheus.MustNewConstMetric(descTasks, prometheus.GaugeValue, float64(waiting[name].Tasks), name)
		ch <- prometheus.MustNewConstMetric(descBytes, prometheus.GaugeValue, float64(waiting[name].Bytes), name)
		ch <- prometheus.MustNewConstMetric(descStored, prometheus.GaugeValue, float64(stored[s]), name)
		byCode, byQuota := s.denials.counts()
		for code, n := range byCode {
			counter(descDenied, n, code)
		}
		for _, quota := range []string{WaitingTasks, WaitingBytes, SubmitRate, StepBytes, StoredBytes} {
			counter(descRefused, byQuota[quota], quota)
		}
	}
}

// Waiting returns the tasks that wait in a shard that this node leads, for one fleet or, if fleet is empty, for all.
// While a new leader recovers the leases, leased tasks count as waiting.
func Waiting(r *route.Router, shard uint32, fleet string) (byFleet map[string]task.Waiting) {
	machine, leases := r.TaskShard(shard), r.LeaseTable(shard)
	if machine == nil || leases == nil {
		return nil
	}
	leased, _ := leases.Held(math.MaxInt)
	machine.View(func(t *task.Tasks) { byFleet = t.Waiting(fleet, leased) })
	return byFleet
}
