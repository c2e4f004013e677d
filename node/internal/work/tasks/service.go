package tasks

import (
	"context"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/quality"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/work/quota"
)

// Tasks implements the client operations on tasks and actions.
type Tasks struct {
	*route.Router
	rules     *rules.Rules
	quality   *quality.Quality
	waiters   *waiters
	outputs   *outputs
	followers route.TaskWatch // readers of logs
	nextShard atomic.Uint64

	// These fields are set before the node starts. Submission returns the audit record that created a task, or nil.
	Quotas     *quota.Service
	Submission func(ctx context.Context, id string) (*api.Record, error)

	// Package agents provides these callbacks. MarkAgentAlive records that an agent is alive, and
	// RenewActionLease renews the lease of an action.
	MarkAgentAlive   func(agent string)
	RenewActionLease func(ctx context.Context, id string, c api.Claim) (api.Renewal, error)
	// Package streams provides these callbacks. AppendStream stores a log chunk that names a step, and
	// ForgetStreams deletes this node's streamed text of a task.
	AppendStream  func(ctx context.Context, id string, p api.LogPiece, atEnd bool) (api.LogKept, error)
	ForgetStreams func(ledger.TaskID)
	// AutonomyOf returns the minimum trust tier that a fleet's agents need to receive unapproved
	// tasks, or "" if there is no minimum.
	AutonomyOf func(fleet string) string
}

// New returns a Tasks that checks submissions against the rules and results against quality gates.
func New(r *route.Router, decide *rules.Rules, judge *quality.Quality) *Tasks {
	n := &Tasks{Router: r, rules: decide, quality: judge, waiters: newWaiters(), outputs: newOutputs(r.Cfg.MemoryBudgetBytes, r.Cfg.Now)}
	r.Policy, decide.GateControls, judge.FleetOfAgent = leaderPolicy{decide, n}, n.gateControls, decide.FleetOfAgent
	n.registerHandlers()
	return n
}

// Run starts the cross-shard relay and the retention loop.
func (n *Tasks) Run() {
	n.Loop(n.relayLoop)
	n.Loop(n.retentionLoop)
}

// Changed handles the events from applying log entries to a task shard.
func (n *Tasks) Changed(shard uint32, events []ledger.Event) {
	n.watchRollbacks(shard, events)
	n.waiters.applied(events)
	n.followers.Applied(nil, events)
}
