package directory

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/problem"
)

// A worker reports the handlers that ignore their stop signal, and repeats that while it has any. The node
// broadcasts each report, and every node keeps it in memory until it expires. Reports change the displayed
// state (draining.go), but unlike a heartbeat not how the agent's liveness is judged.

const (
	abandonedReportLife = 3 * api.AbandonedReportInterval
	maxAbandonedNamed   = 3 // agents in one result of the health check
)

// abandonedReports holds the latest report of each agent that has abandoned handlers.
type abandonedReports struct {
	mu      sync.Mutex
	byAgent map[string]abandonedReport
	sweptAt int64
}

type abandonedReport struct {
	api.AbandonedHandlers
	expires int64
}

func (r *abandonedReports) put(report api.AbandonedHandlers, now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	life := abandonedReportLife.Milliseconds()
	if now-r.sweptAt >= life {
		r.sweptAt = now
		maps.DeleteFunc(r.byAgent, func(_ string, old abandonedReport) bool { return old.expires <= now })
	}
	delete(r.byAgent, report.AgentID)
	if report.Count == 0 || len(r.byAgent) >= lease.MaxAgents {
		return
	}
	if r.byAgent == nil {
		r.byAgent = map[string]abandonedReport{}
	}
	r.byAgent[report.AgentID] = abandonedReport{report, now + life}
}

// of returns the current report of a stored agent. It is zero for an agent that is lost, and its handlers with it.
func (r *abandonedReports) of(a *control.Agent, now int64) api.AbandonedHandlers {
	r.mu.Lock()
	defer r.mu.Unlock()
	if report := r.byAgent[a.ID]; report.expires > now && a.State != control.AgentOffline {
		return report.AbandonedHandlers
	}
	return api.AbandonedHandlers{}
}

func (r *abandonedReports) agents() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.byAgent))
}

// ReportAbandoned records how many of an agent's handlers still run after their stop signal.
func (n *Directory) ReportAbandoned(ctx context.Context, report api.AbandonedHandlers) error {
	if report.Count < 0 || report.Limit < 1 {
		return problem.BadHeartbeat.Errorf("the count of abandoned handlers (%d) must not be negative, and their limit (%d) must be at least 1", report.Count, report.Limit)
	}
	if err := n.checkReporter(ctx, report.AgentID); err != nil {
		return err
	}
	n.Tracker.abandoned.put(report, n.NowMillis())
	n.NotifyPeers(route.NotifyLoads, []livenessReport{{Agent: report.AgentID, Abandoned: &report}})
	return nil
}

// describeAbandoned adds an agent's abandoned handlers to its record.
func (n *Directory) describeAbandoned(x *api.Agent, a *control.Agent) {
	report := n.Tracker.abandoned.of(a, n.NowMillis())
	x.Abandoned = report.Count
	if report.Count > 0 && x.State == api.AgentHealthy {
		x.StateReason = abandonedSummary(report)
	}
}

func abandonedSummary(report api.AbandonedHandlers) string {
	switch {
	case report.Count >= report.Limit:
		return fmt.Sprintf("%d abandoned handlers; takes no tasks", report.Count)
	case report.Count == 1:
		return "1 abandoned handler"
	}
	return fmt.Sprintf("%d abandoned handlers", report.Count)
}

// Check reports the agents that have abandoned handlers, by fleet. Without any, there is no such check.
func (n *Directory) Check(_ context.Context, add route.AddCheck) {
	byFleet := map[string][]api.AbandonedHandlers{}
	for _, id := range n.Tracker.abandoned.agents() {
		a, ok := n.Local(id)
		if report := n.Tracker.abandoned.of(&a, n.NowMillis()); ok && report.Count > 0 {
			fleet := n.fleets.LocalHome(id).Pool()
			byFleet[fleet] = append(byFleet[fleet], report)
		}
	}
	for _, fleet := range slices.Sorted(maps.Keys(byFleet)) {
		reports := byFleet[fleet]
		slices.SortStableFunc(reports, func(a, b api.AbandonedHandlers) int { return (a.Limit - a.Count) - (b.Limit - b.Count) })
		var named []string
		for _, report := range reports[:min(len(reports), maxAbandonedNamed)] {
			named = append(named, fmt.Sprintf("%s (%s)", report.AgentID, abandonedSummary(report)))
		}
		text := strings.Join(named, ", ")
		if more := len(reports) - len(named); more > 0 {
			text += fmt.Sprintf(" and %d more agents", more)
		}
		add.In(fleet)(route.LayerExecution, "handlers", route.CheckWarn, "the worker's log names the tasks; restart the worker, and give the calls in its handlers a timeout",
			"handlers still run after their stop signal: %s", text)
	}
}
