package crossing

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
)

const workerSlots = 8

// run is one call of a handler.
type run struct {
	copyID string
	epoch  uint64
	at     time.Time
}

// Work runs the workers of both clusters until stop is called.
func (l *Load) Work(ctx context.Context) (stop func()) { return l.work(ctx, false) }

// Verify is like Work, but its workers take only verifiers. After a restore, a new effect crosses only once it is verified.
func (l *Load) Verify(ctx context.Context) (stop func()) { return l.work(ctx, true) }

func (l *Load) work(ctx context.Context, onlyVerifiers bool) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var workers sync.WaitGroup
	for _, d := range Directions {
		_, receiver := l.ends(d)
		ordinary, effect := d.actions()
		m := api.Manifest{AgentID: l.name + "." + ordinary}
		actions := []string{ordinary, effect, effect + ".verify"}
		if onlyVerifiers {
			m.AgentID += ".verify"
			actions = []string{effect + ".verify"}
		}
		for _, action := range actions {
			m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: l.name})
		}
		if d == Up {
			m.FleetID = Pool
			m.Dedicated = true
		}
		cfg := client.WorkConfig{Manifest: m, Handler: l.handle, Concurrency: workerSlots, Drain: time.Second, Logger: slog.New(slog.DiscardHandler)}
		workers.Go(func() {
			// A worker that keeps failing leaves its tasks unfinished, which Check reports.
			_ = Retry(ctx, func() error { return receiver.Client.WorkWith(ctx, cfg) })
		})
	}
	return func() {
		cancel()
		workers.Wait()
	}
}

func receipt(key string) string { return "receipt for " + key }

func (l *Load) handle(_ context.Context, t *client.Task) (any, error) {
	var about struct {
		Key string `json:"idempotency_key"`
	}
	if json.Unmarshal(t.Context, &about) == nil && about.Key != "" {
		return l.verify(about.Key), nil
	}
	var in input
	if err := json.Unmarshal(t.Input, &in); err != nil {
		return nil, client.Permanent(err)
	}
	l.record(in.Key, run{copyID: t.TaskID, epoch: t.Epoch, at: time.Now()})
	return receipt(in.Key), nil
}

func (l *Load) record(key string, r run) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if j := l.jobs[key]; j != nil {
		j.runs = append(j.runs, r)
	} else {
		l.strays = append(l.strays, key)
	}
}

// verify returns the result of a verifier.
func (l *Load) verify(key string) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	j := l.jobs[key]
	if j == nil {
		l.strays = append(l.strays, key)
		return false
	}
	j.verified++
	if j.Verifications != nil {
		j.Verifications.Add(1)
	}
	if len(j.runs) == 0 {
		return false
	}
	return map[string]any{"happened": true, "result": receipt(key)}
}
