//go:build e2e

package bench

import (
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestFleetInputsAreJSONOfTheRequestedSize(t *testing.T) {
	for content, corpus := range corpora {
		for _, size := range []int{minPayload, 100, 4 << 10, maxPayload} {
			for seq := range int64(300) {
				b := fleetInput(corpus(), seq, time.Hour, size)
				in, ok := decodeInput(fleetResult(b))
				if len(b) != size || !json.Valid(b) || !json.Valid(fleetResult(b)) || !ok || in != (input{seq, time.Hour}) {
					t.Fatalf("%s, task %d, size %d: got %d bytes, %+v: %.200s", content, seq, size, len(b), in, b)
				}
			}
		}
	}
}

func TestFleetRejectsInvalidSettings(t *testing.T) {
	for want, cfg := range map[string]FleetConfig{
		"workload":         {Workload: "other"},
		"agents":           {Agents: maxFleetAgents + 1},
		"submitters":       {Submitters: -1},
		"payload":          {PayloadBytes: maxPayload + 1},
		"content":          {Content: "zeros"},
		"task duration":    {TaskDuration: maxTaskDuration + 1},
		"kill requires":    {Kill: true},
		"does not support": {Workload: WorkloadConnect, Via: ViaHTTP},
	} {
		if _, err := Fleet(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want an error about %q", cfg, err, want)
		}
	}
}

// channelQueue is an in-memory FleetQueue. If drop is positive, it acknowledges and discards that task.
type channelQueue struct {
	tasks     chan []byte
	submitted atomic.Int64
	drop      int64
}

func (q *channelQueue) Agent(ctx context.Context, _ int, perform func(context.Context, []byte) []byte, completed func([]byte)) error {
	for {
		select {
		case in := <-q.tasks:
			completed(perform(ctx, in))
		case <-ctx.Done():
			return nil
		}
	}
}

func (q *channelQueue) Submitter(context.Context, int) (FleetSubmitter, error) { return q, nil }

func (q *channelQueue) Submit(_ context.Context, _ string, input []byte) error {
	if q.submitted.Add(1) != q.drop {
		q.tasks <- input
	}
	return nil
}

func (q *channelQueue) Close() {}

func TestMeasureFleetCountsLifecyclesAndDetectsALostTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := FleetConfig{Agents: 10, Submitters: 2, TaskDuration: 100 * time.Millisecond}
		rep, err := MeasureFleet(t.Context(), cfg, &channelQueue{tasks: make(chan []byte, 100)})
		if err != nil || rep.PerSecond < 90 || rep.PerSecond > 110 {
			t.Errorf("10 agents with tasks of 100 ms: got %.0f lifecycles/s, error %v; want about 100", rep.PerSecond, err)
		}
		_, err = MeasureFleet(t.Context(), cfg, &channelQueue{tasks: make(chan []byte, 100), drop: 50})
		if err == nil || !strings.Contains(err.Error(), "1 acknowledged tasks") {
			t.Errorf("got %v, want an error about one lost task", err)
		}
	})
}

func TestFleetOnProcesses(t *testing.T) {
	t.Parallel()
	for _, cfg := range []FleetConfig{{Workload: "large"}, {Workload: "http", Secure: true}} {
		cfg.Binary, cfg.Agents, cfg.Submitters, cfg.Duration, cfg.WarmUp = executable(t), 6, 3, 300*time.Millisecond, 100*time.Millisecond
		r, err := Fleet(t.Context(), cfg)
		if err != nil || r.Completed == 0 || r.Latency.P50Millis == 0 || r.PeakMiB == 0 {
			t.Errorf("%s: got %+v, error %v", cfg.Workload, r, err)
		}
	}
}

func TestConnectOnProcesses(t *testing.T) {
	t.Parallel()
	r, err := Connect(t.Context(), FleetConfig{Binary: executable(t), Agents: 60, Kill: true, Duration: 50 * time.Millisecond})
	if err != nil || r.Connected.Seconds == 0 || r.Working.Seconds < r.Connected.Seconds || r.Recovered == nil || r.Recovered.PeakMiB == 0 {
		t.Errorf("got %+v, error %v", r, err)
	}
}

// The number of lifecycles has a minimum, because they share the cost of reading the counters.
func TestFleetAllocations(t *testing.T) {
	const most = 80
	r, err := Fleet(t.Context(), FleetConfig{Binary: executable(t), Agents: 120, Duration: time.Second, WarmUp: 2 * time.Second, minLifecycles: 10_000})
	if err != nil || r.Allocations == 0 || r.Allocations > most {
		t.Errorf("got %+v, error %v; want at most %d allocations per lifecycle", r.FleetCounts, err, most)
	}
}
