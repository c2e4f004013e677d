package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/inproc/host"
)

// Task is a task leased to an agent. Epoch is its fencing token: pass it to any external system
// that the task modifies.
type Task struct {
	api.Lease
	w    *worker
	held *holding
}

// Revoked reports whether the agent no longer holds the task. It is for [WorkConfig.Batch],
// whose context ends only when all its tasks are revoked. After a suspend of the host, it may wait
// for a renewal; see [Handler].
func (t *Task) Revoked() bool {
	t.held.call.confirmAfterSuspend() // call was set before the handler started
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	return !t.w.holds(t.held)
}

// Progress reports the task's progress as any JSON value of up to api.MaxProgressBytes. A larger
// value returns an error and has no effect. The cluster keeps the latest report in memory and shows
// it with the task.
func (t *Task) Progress(v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("client: progress: %w", err)
	}
	if len(b) > api.MaxProgressBytes {
		return api.Errorf(413, 2, "payload_too_large", api.RetryNo, "progress has %d bytes; the limit is %d", len(b), api.MaxProgressBytes)
	}
	t.w.progress(t, b)
	return nil
}

// Handler performs one task and returns its result, which becomes JSON.
//
// ctx ends when the task is cancelled or reassigned, its lease cannot be renewed
// ([ErrRevoked]), its time limit passes ([ErrAttemptTimeout]) or the agent stops
// ([ErrStopped]). From then on, a handler that has used ctx cannot complete the task. One that
// still runs a second later, plus [WorkConfig.Grace], loses its slot; see [ErrHungHandlers].
//
// Call ctx.Err immediately before a side effect, on ctx itself. Unlike ctx.Done and derived contexts, it
// reads the clock. If the host was suspended for so long that the lease may have ended, it waits for a renewal.
//
// An error fails the attempt; see [Permanent], [Outage], [NotDone], [InDoubt] and [Release]. A result
// that is too large or not JSON fails the task permanently, except that an exactly_once
// task completes with a placeholder result, because its effect has happened.
//
// With ctx, a handler can use the steps and waits of package durable. Tasks that it creates
// with ctx descend from its task; see [api.WithCreator].
type Handler func(ctx context.Context, t *Task) (result any, err error)

// WorkConfig configures an agent. Zero fields take the default.
type WorkConfig struct {
	Manifest api.Manifest
	// Version, if set, replaces Manifest.Version each time the agent connects. It is for agents
	// whose code can change while they run, and must not block.
	Version func() string
	// Exactly one of Handler, Perform and Batch must be set. Handler performs one task. Perform
	// does too, but returns the settlement itself, for example a failure with a result. Batch
	// performs all queued tasks and returns one settlement per task.
	Handler Handler
	Perform func(ctx context.Context, t *Task) api.Settlement
	Batch   func(ctx context.Context, tasks []Task) []api.Settlement
	// Concurrency is the maximum number of concurrent handler calls, without those that have lost
	// their slot. Default: the manifest's max_concurrent_tasks, or 1.
	Concurrency int
	// Credit is the maximum number of tasks that the agent holds, including queued ones; default
	// Concurrency, at most api.MaxCredit. A higher value prefetches tasks, which hides network
	// latency for short tasks.
	Credit int
	// Drain is how long handlers may keep running after ctx is done; default 1 min, or 5 s in the node's
	// process. Their contexts are then cancelled, and their tasks are released once they return.
	Drain time.Duration
	// Abort, when closed, ends the drain early.
	Abort <-chan struct{}
	// Grace is how long a handler needs to stop. If its lease cannot be renewed, its context
	// ends this long before [StopDeadline], but at most a fifth of the lease; default 0.
	Grace time.Duration
	// Renewer renews the leases; default the client. [WorkOver] without one relies on
	// the node to renew and revoke them.
	Renewer Renewer
	// Settled, if set, is called with acknowledged settlements. It must not block, because it runs
	// on the goroutine that reads from the node.
	Settled func([]api.Settlement)
	// Logger receives the worker's log. Without one, only the tasks that a drain waits for are logged, to the
	// embedded node's logger or to slog.Default.
	Logger *slog.Logger
	// Store, if set, keeps unacknowledged settlements through a restart; default: only memory does.
	Store SettlementStore
}

func (c WorkConfig) withDefaults() (WorkConfig, error) {
	given := 0
	for _, has := range []bool{c.Handler != nil, c.Perform != nil, c.Batch != nil} {
		if has {
			given++
		}
	}
	if given != 1 {
		return c, errors.New("client: work: set exactly one of Handler, Perform and Batch")
	}
	if c.Handler != nil {
		c.Perform = c.Handler.settlement
	}
	if c.Manifest.AgentID == "" {
		return c, errors.New("client: work: the manifest has no agent_id")
	}
	if c.Concurrency == 0 {
		c.Concurrency = max(c.Manifest.MaxTasks, 1)
	}
	if c.Credit == 0 {
		c.Credit = min(c.Concurrency, api.MaxCredit)
	}
	if c.Concurrency < 1 || c.Credit < 1 || c.Credit > api.MaxCredit {
		return c, fmt.Errorf("client: work: concurrency %d and credit %d: want at least 1, and credit at most %d", c.Concurrency, c.Credit, api.MaxCredit)
	}
	if c.Drain == 0 {
		c.Drain = time.Minute
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c, nil
}

// Work registers the manifest's agent and performs tasks until ctx is done. It then stops taking
// tasks, lets running handlers finish, and returns nil. The cluster pushes tasks to the agent, and
// leases are renewed automatically. If the node fails, the agent reconnects to another and keeps
// its leases. Work returns an error if the agent is rejected, another process takes its ID,
// or too many handlers hang.
func (c *Client) Work(ctx context.Context, m api.Manifest, h Handler) error {
	return c.WorkWith(ctx, WorkConfig{Manifest: m, Handler: h})
}

// WorkWith is like Work, with additional options.
func (c *Client) WorkWith(ctx context.Context, cfg WorkConfig) error {
	w, err := newHostedWorker(cfg, c.host)
	if err != nil {
		return err
	}
	w.cluster = c
	l := c.lane()
	defer l.close()
	defer c.retired.close(cfg.Manifest.AgentID)
	h := fnv.New32a()
	_, _ = h.Write([]byte(cfg.Manifest.AgentID)) // spread agents across the nodes
	r := &networkRoute{nodeCursor: nodeCursor{c.nodes, c.nodes.configured[int(h.Sum32()>>1)%len(c.nodes.configured)]}, c: c, l: l, w: w}
	if w.renew == nil {
		w.renew = r.renew
	}
	return w.serve(ctx, r)
}

// WorkOver is like WorkWith, but uses the links that open returns. It calls open again after a
// retryable error (api.RetryLater). An embedded node uses it to run agents without a network
// connection; see node.Node.Work.
func WorkOver(ctx context.Context, cfg WorkConfig, open func(context.Context) (Link, error)) error {
	w, err := newHostedWorker(cfg, host.From(ctx))
	if err != nil {
		return err
	}
	return w.serve(ctx, localRoute(open))
}

// newHostedWorker returns a worker that starts and stops with n, unless that is nil.
func newHostedWorker(cfg WorkConfig, n host.Node) (*worker, error) {
	defaultLog := slog.Default()
	if n != nil {
		cfg.Drain = cmp.Or(cfg.Drain, host.Drain)
		defaultLog = n.Logger()
	}
	w, err := newWorker(cfg)
	if err != nil {
		return nil, err
	}
	w.host = n
	w.drainLog = cmp.Or(cfg.Logger, defaultLog)
	return w, nil
}

// localRoute is a route to a single node. Calling it opens a link.
type localRoute func(context.Context) (Link, error)

func (h localRoute) open(ctx context.Context) (Link, error) { return h(ctx) }
func (h localRoute) node() string                           { return "here" }
func (h localRoute) classify(err error) error               { return err }
func (h localRoute) next()                                  {}
func (h localRoute) learn([]string)                         {}
func (h localRoute) alone() bool                            { return true }
