package health

// Alerts come from the doctor's checks, which call other nodes and can take seconds. Invariants:
//   - A scrape never waits for the checks. It exports the last results, and starts a run if one is due.
//   - Only a scrape starts a run, so a node that nobody scrapes does no work.
//   - One run is active at a time, and runs take at most 1/checkShare of the time.
//   - A run that could not count every shard clears no result about tasks.

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/cluster/meter"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

const (
	// CheckInterval is the shortest time between two runs of the checks for metrics.
	CheckInterval = time.Minute
	checkShare    = 20
	checkTimeout  = 15 * time.Second
)

var (
	descCheck      = prometheus.NewDesc("quorate_l5_doctor_check", "Result of a check of `quorate doctor`: 0 or absent if it passes, 1 for a warning, 2 for a failure. Take the maximum over the nodes.", []string{"check", "fleet", "layer"}, nil)
	descCheckTasks = prometheus.NewDesc("quorate_l5_doctor_tasks", "Tasks that a check warns about, in all shards. Take the maximum over the nodes.", []string{"check", "fleet"}, nil)
	descChecked    = prometheus.NewDesc("quorate_l5_doctor_timestamp_seconds", "Unix time of the exported checks; 0 before the first.", nil, nil)
)

// severities ranks the statuses of a check.
var severities = map[string]int{route.CheckWarn: 1, route.CheckFail: 2}

type checkLabels struct{ check, fleet string }

type checkValues struct{ layer, severity, tasks int }

// checkSeries holds the results of one run. It is never modified.
type checkSeries map[checkLabels]checkValues

// seriesOf combines the results with the same labels. Each check names at most [meter.MaxFleets] fleets.
func seriesOf(results []result, previous checkSeries) checkSeries {
	series, named := checkSeries{}, map[string]int{}
	admit := func(key checkLabels) checkLabels {
		if _, known := series[key]; known || key.fleet == "" {
			return key
		}
		named[key.check]++
		if named[key.check] > meter.MaxFleets {
			key.fleet = ""
		}
		return key
	}
	for _, r := range results {
		key := admit(checkLabels{r.check, text.Shown(r.FleetID)})
		series[key] = checkValues{r.Layer, max(series[key].severity, severities[r.Status]), series[key].tasks + r.tasks}
	}
	_, partial := series[checkLabels{check: checkCounts}]
	_, failed := series[checkLabels{check: checkDoctor}]
	for key, v := range previous {
		if (partial || failed) && v.tasks > series[key].tasks {
			series[admit(key)] = v
		}
	}
	return series
}

// checkDoctor is the name of the result for a run that ended with an error.
const checkDoctor = "doctor"

// monitor holds the last results of the checks for metrics.
type monitor struct {
	mu      sync.Mutex
	series  checkSeries
	checked int64 // Unix time of series
	due     time.Time
	running bool
}

// lastChecks returns the last results that a caller may see, and starts the next run if it is due.
func (n *Health) lastChecks(caller api.Caller) prometheus.Collector {
	m := &n.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.running && !time.Now().Before(m.due) {
		m.running = true
		n.Background(n.runChecks)
	}
	series, checked := m.series, m.checked
	return prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) {
		ch <- prometheus.MustNewConstMetric(descChecked, prometheus.GaugeValue, float64(checked))
		for key, v := range series {
			if !mayRead(caller, key.fleet) {
				continue
			}
			ch <- prometheus.MustNewConstMetric(descCheck, prometheus.GaugeValue, float64(v.severity), key.check, key.fleet, "L"+strconv.Itoa(v.layer))
			if v.tasks > 0 {
				ch <- prometheus.MustNewConstMetric(descCheckTasks, prometheus.GaugeValue, float64(v.tasks), key.check, key.fleet)
			}
		}
	})
}

func (n *Health) runChecks() {
	began := time.Now()
	var results []result
	complete := false
	defer func() { // also after a contained panic
		if !complete {
			results = append(results, result{DoctorCheck: api.DoctorCheck{Layer: route.LayerCoordination, Status: route.CheckWarn}, check: checkDoctor})
		}
		m := &n.monitor
		m.mu.Lock()
		defer m.mu.Unlock()
		m.series = seriesOf(results, m.series)
		m.checked = n.Cfg.Clock.Wall().Unix()
		m.due = began.Add(max(CheckInterval, checkShare*time.Since(began)))
		m.running = false
	}()
	ctx, cancel := context.WithTimeout(api.WithStale(n.Ctx), checkTimeout)
	defer cancel()
	results, err := n.check(ctx) // the doctor command shows the error
	complete = err == nil && ctx.Err() == nil
}
