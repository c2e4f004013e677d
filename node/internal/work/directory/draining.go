package directory

import (
	"maps"
	"sync"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
)

// A worker that takes no tasks, because it is stopping or at its limit of abandoned handlers, is shown as draining. That
// describes a process, while the replicated state belongs to an ID that the next process may use. So every node keeps the
// reports in memory, and drops them when they expire or the agent opens another session.

const stoppingReason = "stopping; takes no tasks"

// stoppedReason is the stored reason of an agent that disconnected after it announced its stop.
const stoppedReason = "stopped"

// IsStopped reports whether an agent is offline because it was told to stop.
func IsStopped(a *control.Agent) bool {
	return a.State == control.AgentOffline && a.Reason == stoppedReason
}

// drainReports holds the agents that are stopping.
type drainReports struct {
	mu      sync.Mutex
	expires map[string]int64
	sweptAt int64
}

func (r *drainReports) put(agent string, draining bool, now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	life := keepaliveTimeout.Milliseconds()
	if now-r.sweptAt >= life {
		r.sweptAt = now
		maps.DeleteFunc(r.expires, func(_ string, expires int64) bool { return expires <= now })
	}
	delete(r.expires, agent)
	if !draining || len(r.expires) >= lease.MaxAgents {
		return
	}
	if r.expires == nil {
		r.expires = map[string]int64{}
	}
	r.expires[agent] = now + life
}

func (r *drainReports) has(agent string, now int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.expires[agent] > now
}

// IsDraining reports whether an agent's announcement of its stop was valid at the given time.
func (r *Tracker) IsDraining(agent string, millis int64) bool { return r.drains.has(agent, millis) }

// ReportDraining tells every node whether an agent is stopping. The caller repeats it while that is true.
func (n *Directory) ReportDraining(agent string, draining bool) {
	now := n.NowMillis()
	if draining || n.Tracker.drains.has(agent, now) {
		n.Tracker.drains.put(agent, draining, now)
		n.NotifyPeers(route.NotifyLoads, []livenessReport{{Agent: agent, Draining: &draining}})
	}
}

// ForgetReports drops the reports of an agent that has opened a session. If it is the same process, it repeats them.
func (r *Tracker) ForgetReports(agent string) {
	now := r.now()
	r.drains.put(agent, false, now)
	r.abandoned.put(api.AbandonedHandlers{AgentID: agent}, now)
}

// ShownState returns the state and the reason to display for a stored agent.
func (r *Tracker) ShownState(a *control.Agent) (control.AgentStatus, string) {
	if a.State != control.AgentHealthy {
		return a.State, a.Reason
	}
	now := r.now()
	switch report := r.abandoned.of(a, now); {
	case report.Count > 0 && report.Count >= report.Limit:
		return control.AgentDraining, abandonedSummary(report)
	case r.drains.has(a.ID, now):
		return control.AgentDraining, stoppingReason
	}
	return a.State, a.Reason
}
