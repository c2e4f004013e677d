package remote

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/contain"
)

// leaseWaitSeconds is the length of a long poll for work.
const leaseWaitSeconds = 30

// Cluster is the part of a node's API that a [Worker] uses.
type Cluster interface {
	Register(ctx context.Context, m api.Manifest) (api.Agent, error)
	Lease(ctx context.Context, r api.LeaseRequest) (api.Leases, error)
	Start(ctx context.Context, id string, c api.Claim) (api.Renewal, error)
	Renew(ctx context.Context, id string, c api.Claim) (api.Renewal, error)
	Progress(ctx context.Context, id string, c api.Claim) (api.Renewal, error)
	Save(ctx context.Context, id string, s api.SaveRequest, snapshot bool) (api.Task, error)
	Settle(ctx context.Context, agentID string, list []api.Settlement) ([]api.SettleVerdict, error)
	Task(ctx context.Context, id string, wait time.Duration) (api.Task, error)
	Tasks(ctx context.Context, f api.TaskFilter) (api.TaskPage, error)
	Follow(ctx context.Context, id string, seen api.Task, wait time.Duration) (api.Task, error)
	Messages(ctx context.Context, f api.MessageFilter) (api.MessageList, error)
	ReadMessages(ctx context.Context, r api.MessagesRead) error
}

// Worker leases tasks on behalf of a remote agent. It opens no session, so its leases survive a failure of
// this node and the next control shard leader can continue them.
type Worker struct {
	Cluster  Cluster
	Logger   *slog.Logger
	Manifest api.Manifest
	Client   *Client
	// Lookup returns the client of a remote agent, or nil if there is no such remote agent.
	Lookup func(agent string) (*Client, error)

	attempts contain.Group
	finished chan struct{} // signals that an attempt was removed from the held map
	mu       sync.Mutex    // guards held
	held     map[api.Held]bool
}

// Run leases tasks until the context named leading is done. An attempt that is waiting for a SendMessage
// response keeps running after that, at most until the context named node is done.
func (w *Worker) Run(node, leading context.Context) {
	w.held, w.finished = map[api.Held]bool{}, make(chan struct{}, 1)
	defer w.attempts.Wait()
	for try := 1; leading.Err() == nil; try++ {
		err := contain.Call(w.Logger, "remote agent", func() error { return w.serve(node, leading) })
		if leading.Err() == nil {
			w.Logger.Warn("cannot lease tasks for a remote agent; retrying", "layer", "L2", "agent", w.Client.agent, "error", err)
			route.Sleep(leading, max(backoff(try), time.Second))
		}
	}
}

// serve takes over the agent's current leases and then requests new ones.
func (w *Worker) serve(node, leading context.Context) error {
	if _, err := w.Cluster.Register(leading, w.Manifest); err != nil {
		return err
	}
	filter := api.TaskFilter{AgentID: w.Client.agent, States: []string{"assigned", "running"}, Limit: api.MaxPage}
	for more := true; more; more = filter.Cursor != "" {
		page, err := w.Cluster.Tasks(leading, filter)
		if err != nil {
			return err
		}
		for i := range page.Tasks {
			t := &page.Tasks[i]
			w.begin(node, leading, &api.Lease{TaskID: t.TaskID, Epoch: t.Epoch, Action: t.Action, Target: t.Target,
				Description: t.Description, Input: t.Input, Context: t.Context, Guarantee: t.Guarantee, Deadline: t.Deadline})
		}
		filter.Cursor = page.NextCursor
	}
	for leading.Err() == nil {
		route.Sleep(leading, w.Client.busyFor())
		free := w.free()
		if free <= 0 {
			select {
			case <-w.finished:
			case <-leading.Done():
			}
			continue
		}
		got, err := w.Cluster.Lease(leading, api.LeaseRequest{AgentID: w.Client.agent, Max: free, WaitSeconds: leaseWaitSeconds})
		if err != nil {
			return err
		}
		for i := range got.Tasks {
			w.begin(node, leading, &got.Tasks[i])
		}
	}
	return nil
}

func (w *Worker) free() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.Client.Max - len(w.held)
}

// begin starts an attempt for lease l, unless one is already running.
func (w *Worker) begin(node, leading context.Context, l *api.Lease) {
	key := api.Held{TaskID: l.TaskID, Epoch: l.Epoch}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.held[key] {
		return
	}
	w.held[key] = true
	w.attempts.Go(contain.Func(w.Logger, "remote agent", func() {
		defer w.end(key)
		var t api.Task
		err := retry(leading, func() error {
			_, err := w.Cluster.Start(leading, l.TaskID, api.Claim{AgentID: w.Client.agent, Epoch: l.Epoch, LeaseSeconds: leaseSeconds})
			if err == nil {
				t, err = w.Cluster.Task(leading, l.TaskID, 0)
			}
			return err
		})
		if err == nil { // otherwise the lease is lost, or the next leader takes it over
			w.newAttempt(&t, l).run(node, leading)
		}
	}))
}

func (w *Worker) end(key api.Held) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.held, key)
	route.Wake(w.finished)
}
