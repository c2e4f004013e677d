package workload

import (
	"context"
	"encoding/json"
	"log/slog"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const workerSlots = 32

func (w *Workload) startWorkers(ctx context.Context) error {
	for id, pool := range map[string]string{"stream-1": poolStream, "stream-2": poolStream, poolStreamCut: poolStreamCut, poolQueue: poolQueue, poolVerify: poolVerify} {
		cfg := w.cfg.Client(id)
		cfg.Lines = id != "stream-2" // stream-2 uses HTTP/2 instead
		w.startStream(w.workers, id, pool, cfg)
	}
	w.workers.run(w.runMCP)
	// Retry, because the node checks its own copy of the allowlist, which may be out of date.
	err := Await(ctx, w.cfg.Drain, func(ctx context.Context) error {
		_, err := w.admin.AddRemoteAgent(ctx, api.NewRemoteAgent{URL: w.targetURL, AgentID: poolA2A, MaxTasks: workerSlots})
		return err
	})
	if err != nil {
		return err
	}
	for _, start := range w.cfg.External {
		if err := start(w.agentToken, w.targetURL+"/call"); err != nil {
			return err
		}
	}
	if w.cfg.Spawn == nil {
		return nil
	}
	return w.startCommands()
}

// startStream runs a streaming Go worker until its group stops.
func (w *Workload) startStream(g *group, id, pool string, cfg client.Config) {
	work := client.WorkConfig{
		Manifest: api.Manifest{AgentID: id, MaxTasks: workerSlots, Capabilities: []api.Capability{{Action: action, Target: pool}}},
		Drain:    time.Millisecond,
		Handler: func(ctx context.Context, t *client.Task) (any, error) {
			result, err := w.call(ctx, attempt{t.IdempotencyKey, id, t.TaskID, t.Epoch})
			if err != nil && modeOf(t.IdempotencyKey) == modeNever {
				panic(err) // like an uncaught exception; the worker recovers
			}
			return result, err
		},
	}
	switch pool {
	case poolVerify:
		work.Handler = w.verify
	case poolQueue:
		work.Manifest.MaxTasks = 1
	}
	cfg.Token = w.agentToken
	g.run(func(ctx context.Context) { w.work(ctx, cfg, work) })
}

// startHandler runs a worker with the given handler until the workload stops.
func (w *Workload) startHandler(id, pool string, h client.Handler) {
	w.startHandlerIn(w.workers, id, pool, h)
}

func (w *Workload) startHandlerIn(g *group, id, pool string, h client.Handler) {
	m := api.Manifest{AgentID: id, MaxTasks: workerSlots, Capabilities: []api.Capability{{Action: action, Target: pool}}}
	g.run(func(ctx context.Context) {
		w.work(ctx, w.cfg.Client(clientHost), client.WorkConfig{Manifest: m, Handler: h})
	})
}

// work runs a worker on a client of its own until ctx is done.
func (w *Workload) work(ctx context.Context, cfg client.Config, work client.WorkConfig) {
	work.Logger = slog.New(slog.DiscardHandler) // the report has no use for the drain of each crashed worker
	c, err := client.New(cfg)
	if err == nil {
		defer c.Close()
		err = c.WorkWith(ctx, work)
	}
	w.failed(ctx, "worker "+work.Manifest.AgentID, err)
}

func (w *Workload) verify(_ context.Context, t *client.Task) (any, error) {
	var about api.TaskSpec
	if err := json.Unmarshal(t.Context, &about); err != nil {
		return nil, err
	}
	return map[string]bool{"happened": w.happened(about.IdempotencyKey)}, nil
}
