package health

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/spec"
)

// agents reports agent counts by state if this node leads the control shard. It returns the
// capabilities of the healthy agents.
func (g gauges) agents(gauge gaugeFunc) (able map[string]bool) {
	able = map[string]bool{}
	var states [ledger.AgentOffline + 1]int
	g.n.Control.View(func(c *ledger.Control) {
		c.EachAgent(func(_ int, a *ledger.Agent) {
			states[a.State]++
			for _, of := range a.Capabilities {
				if a.State == ledger.AgentHealthy && !able[of.Action+":"+of.Target] { // a lookup does not allocate the key
					able[of.Action+":"+of.Target] = true
				}
			}
		})
	})
	if id, _ := g.n.Leaders.Of(spec.ControlShard); id == g.n.ID.RaftID {
		for s := ledger.AgentHealthy; s <= ledger.AgentOffline; s++ {
			gauge(descAgents, float64(states[s]), s.String())
		}
	}
	return able
}

// waits reports queue metrics for the shards that this node leads.
func (g gauges) waits(gauge gaugeFunc, queue map[string]*lease.TableCounts) {
	able := g.agents(gauge)
	shown := map[string]*lease.TableCounts{}
	var oldest, asked int64
	unserved := 0
	for capability, q := range queue {
		oldest, asked = lease.Earlier(oldest, q.Oldest), lease.Earlier(asked, q.Asked)
		action, target, _ := strings.Cut(capability, ":")
		if !able[capability] && !able[action+":*"] && !able["*:"+target] && !able["*:*"] {
			unserved += q.Offered
		}
		label := g.n.named.label(capability)
		c := shown[label]
		if c == nil {
			c = &lease.TableCounts{}
			shown[label] = c
		}
		c.Queued, c.Leased, c.Delayed = c.Queued+q.Queued, c.Leased+q.Leased, c.Delayed+q.Delayed
	}
	for label, c := range shown {
		gauge(descQueue, float64(c.Queued), label, "queued")
		gauge(descQueue, float64(c.Leased), label, "leased")
		gauge(descQueue, float64(c.Delayed), label, "delayed")
	}
	now := g.n.LedgerMillis()
	since := func(at int64) float64 {
		if at == 0 {
			return 0
		}
		return float64(max(now-at, 0)) / 1000
	}
	gauge(descOldest, since(oldest))
	gauge(descUnserved, float64(unserved))
	gauge(descApproval, since(asked))
}

// Metrics of queued tasks and of agents.
var (
	descQueue    = prometheus.NewDesc("quorate_l5_queue_length", "Queued, leased or delayed tasks per capability in the shards that this node leads. Beyond 32 actions or 8 targets per action, the rest are grouped under a wildcard (*).", []string{"capability", "phase"}, nil)
	descOldest   = prometheus.NewDesc("quorate_l5_oldest_waiting_seconds", "Time since the oldest unassigned task became ready, in the shards that this node leads.", nil, nil)
	descUnserved = prometheus.NewDesc("quorate_l5_tasks_without_agent", "Ready tasks without a healthy, capable agent, in the shards that this node leads.", nil, nil)
	descApproval = prometheus.NewDesc("quorate_l7_oldest_approval_seconds", "Age of the oldest task awaiting approval, in the shards that this node leads.", nil, nil)
	descAgents   = prometheus.NewDesc("quorate_l3_agents", "Registered agents by state. Only the control shard's leader reports it.", []string{"state"}, nil)
)
