package tasks

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/audit"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/policy/quality"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/work/declaration"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/quota"
)

// Tasks implements the client operations on tasks and actions.
type Tasks struct {
	*route.Router
	Quotas      *quota.Service
	rules       *rules.Rules
	eligibility *eligibility.Service
	audit       *audit.Audit
	tracker     *directory.Tracker
	quality     *quality.Quality
	waiters     *waiters
	outputs     *outputs
	followers   route.TaskWatch // readers of logs
	nextShard   atomic.Uint64
	full        fullShards
	reloaded    chan struct{} // wakes indexLoop
	expiryFrom  sync.Map      // by shard, the ledger.TaskID after which expireTombstones continues
	keptPages   sync.Map      // by shard, the keptPages that the next round of retention may skip

	// Declarations holds the options of handlers.
	Declarations *declaration.Service

	// Links is set by the node, because its service depends on this one.
	Links Links

	// The node sets these fields, because their services depend on this one. RenewActionLease renews the lease
	// of an action. AppendStream stores a log chunk that names a step, and ForgetStreams deletes this node's
	// streamed text of a task.
	RenewActionLease func(ctx context.Context, id string, c api.Claim) (api.Renewal, error)
	AppendStream     func(ctx context.Context, id string, p api.LogPiece, atEnd bool) (api.LogKept, error)
	ForgetStreams    func(ledger.TaskID)
	SimilarEffects   func(context.Context, *api.Task) []api.SimilarEffect // for the approvers of a task
	WaitForBacklogs  func(context.Context) error                          // see lease.Takeovers.Wait

	memoMu sync.Mutex // guards the Value of every task.Memo
}

// New returns a Tasks that checks submissions against the rules and quotas, and results against quality gates.
func New(r *route.Router, decide *rules.Rules, e *eligibility.Service, judge *quality.Quality, quotas *quota.Service, log *audit.Audit, tracker *directory.Tracker) *Tasks {
	n := &Tasks{Router: r, Quotas: quotas, rules: decide, eligibility: e, quality: judge, audit: log, tracker: tracker,
		reloaded: make(chan struct{}, 1), waiters: newWaiters(), outputs: newOutputs(r.Cfg.MemoryBudgetBytes, r.Cfg.Now)}
	n.Declarations = declaration.New(r, decide.Fleets)
	n.registerHandlers()
	route.Handle(r, route.MethodShardTime, n.shardTimeHere)
	return n
}

// Run starts the cross-shard relay, retention and the upkeep of the search indexes.
func (n *Tasks) Run() {
	n.Loop(n.relayLoop)
	n.Loop(n.retentionLoop)
	n.Loop(n.indexLoop)
}

// TasksChanged handles the events from applying log entries to a task shard.
func (n *Tasks) TasksChanged(shard uint32, events []task.Event) {
	n.watchRollbacks(shard, events)
	n.waiters.applied(events)
	n.followers.Applied(nil, events)
}

// TasksReloaded wakes the calls that wait for a change which the replica may have skipped, and has its tasks indexed.
func (n *Tasks) TasksReloaded(shard uint32) {
	select {
	case n.reloaded <- struct{}{}:
	default:
	}
	n.followers.WakeAll()
	for _, id := range n.waiters.inShard(shard) {
		e, known := n.CurrentEvent(id)
		if !known {
			e.State = ledger.StateCancelled // any final state makes the waiter read the task from its leader
		}
		n.waiters.applied([]task.Event{e})
	}
}
