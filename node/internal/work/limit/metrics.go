package limit

import "github.com/prometheus/client_golang/prometheus"

var (
	descRunning = prometheus.NewDesc("quorate_l5_limit_running", "Tasks that hold a slot of a concurrency or rate limit. Only the leader of the limit's home shard reports it.", []string{"fleet", "limit"}, nil)
	descWaiting = prometheus.NewDesc("quorate_l5_limit_waiting", "Tasks that wait for a slot of a limit. The limit is empty for those whose limit does not exist. Only the leader of the limit's home shard reports it.", []string{"fleet", "limit"}, nil)
	descStarts  = prometheus.NewDesc("quorate_l5_limit_recent_starts", "Starts in the current window of a rate limit. Only the leader of the limit's home shard reports it.", []string{"fleet", "limit"}, nil)
)

// collector reports the limits whose home shards this node leads. Keys and the names of missing limits are not
// labels, because submitters choose any number of them.
type collector struct{ s *Service }

// Describe implements prometheus.Collector.
func (collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descRunning, descWaiting, descStarts} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value int, fleet, name string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), fleet, name)
	}
	missing := map[string]int{}
	for _, m := range c.s.led {
		for _, u := range usageIn(m, "") {
			if u.missing() {
				missing[u.Name.Fleet] += u.All.Waiting
				continue
			}
			gauge(descRunning, u.All.Running, u.Name.Fleet, u.Name.Name)
			gauge(descWaiting, u.All.Waiting, u.Name.Fleet, u.Name.Name)
			gauge(descStarts, u.All.Starts, u.Name.Fleet, u.Name.Name)
		}
	}
	for fleet, waiting := range missing {
		gauge(descWaiting, waiting, fleet, "")
	}
}
