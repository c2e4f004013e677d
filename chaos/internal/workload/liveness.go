package workload

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const (
	countIdle = "tasks for idle agents"
	idlePoll  = time.Second
	// idleLease is so long that its expiry cannot hide a lease that a node wrongly counts against the agent.
	idleLease = time.Hour
	// After suspectPolls empty polls, the faults wait for the agent. After starvedPolls, it is a violation.
	// Counting answered polls instead of time keeps a slow machine or an outage from causing one.
	suspectPolls, starvedPolls = 10, 90
)

// idleAgent has one slot and a capability of its own. It polls one node and completes its tasks at the others, so
// that node often learns only through replication that the slot is free.
type idleAgent struct {
	*Workload
	id         string
	node       wire.Client
	others     *client.Client
	emptyPolls atomic.Int64 // answered polls that left the current task ready
}

// startIdleAgents starts one idleAgent for each node.
func (w *Workload) startIdleAgents(ctx context.Context) error {
	pool := w.httpClient(idlePoll + stageWait)
	pool.Transport = Bearer{Transport: pool.Transport.(*http.Transport), Token: w.agentToken}
	w.closers = append(w.closers, pool.CloseIdleConnections)
	for i, url := range w.cfg.Client(clientHost).URLs {
		a := &idleAgent{Workload: w, id: fmt.Sprint("idle-", i+1), node: wire.Client{Base: url, HTTP: pool}}
		if _, err := w.agent.Register(ctx, api.Manifest{AgentID: a.id, MaxTasks: 1, Capabilities: []api.Capability{{Action: action, Target: a.id}}}); err != nil {
			return err
		}
		cfg := w.cfg.Client(clientHost)
		cfg.Token, cfg.URLs = w.agentToken, slices.Delete(cfg.URLs, i, i+1)
		others, err := w.open(cfg)
		if err != nil {
			return err
		}
		a.others = others
		w.idleAgents = append(w.idleAgents, a)
		w.repeat(a.id, a.round)
	}
	return nil
}

func (a *idleAgent) round(ctx context.Context) {
	spec := taskSpec(a.id, fmt.Sprintf("%s.%s.%d", a.id, modeGood, a.serial.Add(1)))
	spec.LeaseSeconds = idleLease.Seconds()
	v, err := a.submitWithSpace(ctx, spec)
	if a.failed(ctx, "submit "+spec.IdempotencyKey, err) {
		return
	}
	if lease, ok := a.poll(ctx, v.TaskID); ok {
		a.log.Count(countIdle)
		a.rest(ctx, 2*meanPause) // so that many faults hit a held lease
		verdicts, err := a.others.Settle(ctx, a.id, []api.Settlement{{TaskID: v.TaskID, Epoch: lease.Epoch, Verdict: "complete"}})
		if err == nil && verdicts[0].Error == nil {
			return
		}
	}
	_, _ = a.admin.Cancel(ctx, v.TaskID, "the lease was lost") // AwaitAllFinished reports a task that stays open
}

// poll waits for a task's lease. It gives up if the response with the lease was lost.
func (a *idleAgent) poll(ctx context.Context, id string) (api.Lease, bool) {
	defer a.emptyPolls.Store(0)
	for more := true; more; more = Sleep(ctx, pollInterval) {
		leases, err := a.node.Lease(ctx, a.id, 1, idlePoll)
		if len(leases) > 0 && leases[0].TaskID == id {
			return leases[0], true
		}
		if err != nil {
			continue
		}
		t, err := a.submitter.Task(ctx, id, 0)
		if err != nil || t.State != "ready" {
			break
		}
		if a.emptyPolls.Add(1) == starvedPolls {
			a.log.Report(oracle.RuleIdle, "agent %s holds no task, but %d polls did not return task %s: %s", a.id, starvedPolls, id, a.explain(ctx, id))
			break
		}
	}
	return api.Lease{}, false
}

// AwaitIdleAgents waits until each agent that seems starved has got its task or has reported a violation. Call it
// between faults: the next one could excuse the wait, or end it with a restart.
func (w *Workload) AwaitIdleAgents(ctx context.Context) {
	for _, a := range w.idleAgents {
		_ = Await(ctx, 3*starvedPolls*idlePoll, func(context.Context) error { // the caller notices a node that is down
			if a.emptyPolls.Load() >= suspectPolls {
				return errors.New("starved")
			}
			return nil
		})
	}
}

// explain returns a task's state and the cluster's reasons for it.
func (w *Workload) explain(ctx context.Context, id string) string {
	why, err := w.admin.Why(ctx, id)
	if err != nil {
		return err.Error()
	}
	return why.State + ": " + strings.Join(append([]string{why.Summary}, why.Details...), "; ")
}

// AwaitAllFinished waits until the cluster has no open task, whoever created it. If no task changes its state for
// [Config.Drain], it reports and cancels the open ones. All workers must be running.
func (w *Workload) AwaitAllFinished(ctx context.Context) error {
	seen, least, progress := map[[2]string]bool{}, math.MaxInt, time.Now()
	for {
		asked := time.Now()
		open, err := w.listTasks(ctx, api.TaskFilter{States: openStates})
		if err != nil || len(open) == 0 {
			return err
		}
		for _, t := range open {
			if step := [2]string{t.TaskID, t.State}; !seen[step] {
				seen[step], progress = true, time.Now()
			}
		}
		if len(open) < least {
			least, progress = len(open), time.Now()
		}
		if asked.Sub(progress) > w.cfg.Drain {
			w.reportUnfinished(ctx, open)
			return nil
		}
		Sleep(ctx, 2*pollInterval)
	}
}

var openStates = []string{"submitted", "awaiting_approval", "ready", "assigned", "running", "unknown", "rolling_back"}

func (w *Workload) reportUnfinished(ctx context.Context, open []api.Task) {
	for _, t := range open {
		w.log.Report(oracle.RuleUnfinished, "task %s (%s:%s, key %q) never ends: %s", t.TaskID, t.Action, t.Target, t.IdempotencyKey, w.explain(ctx, t.TaskID))
	}
	for _, t := range open {
		_, _ = w.admin.Cancel(ctx, t.TaskID, "stalled") // only so that a later phase does not report it again
	}
}

// listTasks returns all pages of a task list.
func (w *Workload) listTasks(ctx context.Context, f api.TaskFilter) (tasks []api.Task, err error) {
	ctx, cancel := context.WithTimeout(ctx, longLease+w.cfg.Drain)
	defer cancel()
	for f.Limit = api.MaxPage; ; {
		page, err := w.submitter.Tasks(ctx, f)
		tasks, f.Cursor = append(tasks, page.Tasks...), page.NextCursor
		if err != nil || f.Cursor == "" {
			return tasks, err
		}
	}
}
