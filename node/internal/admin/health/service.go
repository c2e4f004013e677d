package health

import (
	"context"
	"sync"

	"github.com/quorate/quorate/node/internal/admin/members"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/cluster/pki"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/cluster/streak"
	"github.com/quorate/quorate/node/internal/cluster/upgrade"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/handoff"
	"github.com/quorate/quorate/node/internal/work/limit"
	"github.com/quorate/quorate/node/internal/work/sites"
	"github.com/quorate/quorate/node/internal/work/steps"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// Health reports the state of this node, the cluster and individual tasks.
type Health struct {
	*route.Router
	formats     *upgrade.Negotiator
	audit       *audit.Audit
	tasks       *tasks.Tasks
	steps       *steps.Service
	limits      *limit.Service
	locks       Reservations
	eligibility *eligibility.Service
	agents      *agents.Agents
	tracker     *directory.Tracker
	members     *members.Members
	handoffs    *handoff.Handoffs
	sites       *sites.Service
	named       capabilityLabels // capability labels in metrics
	ledger      ledgerCheckCache
	fleets      *fleet.Service
	censuses    sync.Map // shard → *census
	surveys     sync.Map // shard → *surveyCache
	monitor     monitor
	streaks     *streak.Recorder

	certificate *pki.Server // nil unless the API has certificate files

	Checkers []Checker // set by the node, because some of them depend on this service

	// HasMCPStream is set by the node. It reports whether a task's client listens to an MCP server through the proxy.
	HasMCPStream func(ctx context.Context, agent, task string) bool
}

// Checker is a service that adds its own checks to the health report.
type Checker interface {
	Check(context.Context, route.AddCheck)
}

// New returns a Health that reads from the given services.
func New(r *route.Router, formats *upgrade.Negotiator, fleets *fleet.Service, logs *audit.Audit, t *tasks.Tasks, s *steps.Service, limits *limit.Service, locks Reservations,
	e *eligibility.Service, a *agents.Agents, tracker *directory.Tracker, h *handoff.Handoffs, links *sites.Service, m *members.Members,
	certificate *pki.Server, streaks *streak.Recorder) *Health {
	n := &Health{Router: r, formats: formats, fleets: fleets, audit: logs, tasks: t, steps: s, limits: limits, locks: locks,
		eligibility: e, agents: a, tracker: tracker, handoffs: h, sites: links, members: m, certificate: certificate, streaks: streaks}
	n.registerRPCs()
	return n
}

// RegisterMetrics registers the metrics collector. Call it after the store is open.
func (n *Health) RegisterMetrics() {
	n.Counters.Registry.MustRegister(gauges{n}, CertificateGauge(n.certificate))
}
