package limit

import (
	"cmp"
	"context"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/spec"
)

// maxMissing is the most limits per shard that a list reports as missing.
const maxMissing = 100

// usageRequest asks a home shard's leader about one limit and key or, without a name, about all limits of a fleet.
type usageRequest struct {
	Shard uint32 `json:"shard"`
	Fleet string `json:"fleet,omitempty"` // empty: all fleets
	Name  string `json:"name,omitempty"`
	Key   string `json:"key,omitempty"`

	Blockers int `json:"blockers,omitempty"` // how many to list
}

type usageResponse struct {
	Limits []usage `json:"limits"`
}

type usage struct {
	Name task.LimitName  `json:"name"`
	Rule task.LimitRule  `json:"rule"`
	All  task.LimitUsage `json:"all"`
	Key  task.LimitUsage `json:"key,omitzero"`

	Blockers []ledger.TaskID `json:"blockers,omitempty"`
}

func (u *usage) missing() bool { return u.Rule == task.LimitRule{} }

func (u *usage) render() *api.LimitUsage {
	return &api.LimitUsage{Running: u.All.Running, Waiting: u.All.Waiting, RecentStarts: u.All.Starts, Keys: u.All.Keys}
}

// usageIn returns the limits of a fleet, or of all fleets, in a local replica.
func usageIn(m *route.TaskMachine, fleet string) (list []usage) {
	m.View(func(t *task.Tasks) {
		t.Limits(func(name task.LimitName, rule task.LimitRule, all task.LimitUsage) {
			if fleet == "" || name.Fleet == fleet {
				list = append(list, usage{Name: name, Rule: rule, All: all})
			}
		})
	})
	return list
}

func (s *Service) usageHere(ctx context.Context, q usageRequest) (usageResponse, error) {
	m, err := s.r.CurrentShard(ctx, q.Shard)
	if err != nil {
		return usageResponse{}, err
	}
	if q.Name != "" {
		u := usage{Name: task.LimitName{Fleet: q.Fleet, Name: q.Name}}
		m.View(func(t *task.Tasks) { u.Rule, u.All, u.Key = t.Limit(u.Name, q.Key) })
		if q.Blockers > 0 {
			m.View(func(t *task.Tasks) { u.Blockers = t.LimitBlockers(u.Name, q.Key, q.Blockers) })
		}
		return usageResponse{[]usage{u}}, nil
	}
	list, missing := usageIn(m, q.Fleet), 0
	slices.SortFunc(list, func(a, b usage) int {
		return cmp.Or(cmp.Compare(b.All.Waiting, a.All.Waiting), cmp.Compare(a.Name.Name, b.Name.Name))
	})
	return usageResponse{slices.DeleteFunc(list, func(u usage) bool {
		if u.missing() {
			missing++
		}
		return u.missing() && missing > maxMissing
	})}, nil
}

func (s *Service) ask(ctx context.Context, q usageRequest) ([]usage, error) {
	a, err := route.QueryLeader(ctx, s.r, q.Shard, route.MethodLimitUsage, q, s.usageHere)
	return a.Limits, err
}

func (s *Service) usageOf(ctx context.Context, name task.LimitName, key string) (usage, error) {
	list, err := s.ask(ctx, usageRequest{Shard: s.r.LimitShard(name), Fleet: name.Fleet, Name: name.Name, Key: key})
	if len(list) == 0 {
		return usage{}, err
	}
	return list[0], err
}

// Get returns a limit with its usage.
func (s *Service) Get(ctx context.Context, in Named) (api.Limit, error) {
	name, err := nameOf(in.FleetID, in.Name)
	if err != nil {
		return api.Limit{}, err
	}
	item, err := s.stored.Get(ctx, name.Fleet, name.Name)
	if err != nil {
		return api.Limit{}, err
	}
	u, err := s.usageOf(ctx, name, "")
	out := render(item)
	out.Usage = u.render()
	return out, err
}

// List returns the limits with their usage, and the missing limits that tasks name.
func (s *Service) List(ctx context.Context, f api.LimitFilter) (api.LimitList, error) {
	list, err := s.records(ctx, f.FleetID)
	if err != nil || s.r.FormatOf(spec.ControlShard) < ledger.Format3 { // older nodes have no limits, and cannot be asked
		return api.LimitList{Limits: list}, err
	}
	place := map[task.LimitName]int{}
	for i := range list {
		list[i].Usage, place[task.LimitName{Fleet: list[i].FleetID, Name: list[i].Name}] = &api.LimitUsage{}, i
	}
	caller := api.CallerOf(ctx)
	for shard := uint32(1); shard < s.r.FoundingShards; shard++ {
		found, err := s.ask(ctx, usageRequest{Shard: shard, Fleet: f.FleetID})
		if err != nil {
			return api.LimitList{}, err
		}
		for _, u := range found {
			if i, ok := place[u.Name]; ok {
				list[i].Usage = u.render()
			} else if u.All.Waiting > 0 && caller.Sees(u.Name.Fleet) {
				list = append(list, api.Limit{Name: u.Name.Name, FleetID: u.Name.Fleet, Missing: true, Usage: u.render()})
			}
		}
	}
	slices.SortFunc(list, func(a, b api.Limit) int {
		return cmp.Or(cmp.Compare(a.FleetID, b.FleetID), cmp.Compare(a.Name, b.Name))
	})
	return api.LimitList{Limits: list}, nil
}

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
