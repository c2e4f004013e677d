package client

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client/internal/abandon"
	"github.com/quorate/quorate/node/client/internal/drainlog"
	"github.com/quorate/quorate/node/internal/inproc/host"
)

// ErrHungHandlers is returned by a worker that has stopped because too many of its handlers ignore their context.
// Only the end of the process frees them. A worker in its node's process logs the error instead, and takes no tasks
// until a handler returns.
var ErrHungHandlers = abandon.ErrHung

func init() {
	host.Attach = func(c any, n host.Node) { c.(*Client).host = n }
	host.Of = func(c any) host.Node { return c.(*Client).host }
}

// abandonedReporter is a [*Client] or an embedded node.
type abandonedReporter interface {
	ReportAbandoned(context.Context, api.AbandonedHandlers) error
}

// ReportAbandoned tells the cluster how many of an agent's handlers still run after their stop signal. Workers
// call it themselves.
func (c *Client) ReportAbandoned(ctx context.Context, report api.AbandonedHandlers) error {
	_, err := post[api.HeartbeatsAck](ctx, c, requestTimeout, "/v1/agents/heartbeats", api.Heartbeats{Heartbeats: []api.AgentHeartbeat{}, Abandoned: &report})
	return err
}

// serve runs the worker until ctx is done, its handlers hang or, if it has a host, that node closes.
func (w *worker) serve(ctx context.Context, r route) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if reporter, ok := w.cluster.(abandonedReporter); ok {
		w.abandoned.Report = reporter.ReportAbandoned
	}
	if w.host == nil {
		w.abandoned.Stop = stop
	} else if !w.cfg.Logger.Enabled(ctx, slog.LevelError) {
		w.abandoned.Logger = w.host.Logger() // no error is returned, so a log must show it
	}
	defer w.abandoned.Close()
	if w.host == nil {
		return cmp.Or(w.run(ctx, r), w.abandoned.Err())
	}
	return w.host.Run(ctx, host.Worker{AgentID: w.cfg.Manifest.AgentID, ResumesLeases: w.cfg.Store != nil,
		Work: func(ctx context.Context) (bool, error) {
			err := w.run(ctx, r)
			return !w.empty(), err
		}})
}

// shutDown drains the worker, then stops its handlers, and finally calls end, unless the session has ended before.
func (w *worker) shutDown(session context.Context, end func()) {
	w.drain()
	select {
	case <-w.cfg.Abort: // there is no wait
	default:
		drainlog.Log(w.drainLog, w.cfg.Drain, w.runningTasks())
	}
	var aborted <-chan struct{}
	lastReport := drainAckTimeout
	if w.host != nil {
		aborted, lastReport = w.host.Aborted(), host.LastReport
	}
	select {
	case <-session.Done(): // the drain finished
		return
	case <-time.After(w.cfg.Drain):
	case <-w.cfg.Abort:
	case <-aborted:
	}
	w.stop(ErrStopped)
	select {
	case <-session.Done():
	case <-time.After(w.cfg.Grace + lastReport):
		end()
	}
}

// drain stops taking tasks and returns those that have not started.
func (w *worker) drain() {
	w.mu.Lock()
	w.mu.draining = true
	w.returnQueued()
	w.mu.Unlock()
	w.poke()
}

// returnQueued gives back the tasks whose handler has not started. Call with the lock held.
func (w *worker) returnQueued() {
	for _, t := range w.mu.queue {
		w.mu.returned = append(w.mu.returned, api.Held{TaskID: t.TaskID, Epoch: t.Epoch})
		delete(w.mu.held, t.TaskID)
	}
	w.mu.grant += int64(len(w.mu.queue))
	w.mu.queue = nil
}

// runningTasks names the held tasks whose handler has not returned.
func (w *worker) runningTasks() (names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.mu.held {
		if h.call != nil && !h.ended {
			names = append(names, drainlog.Name(h.action, h.target, h.id))
		}
	}
	return names
}
