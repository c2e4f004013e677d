package bench

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/node/api"
	qclient "github.com/quorate/quorate/node/client"
)

// Transports between the load generator and the nodes.
const (
	ViaStream = "stream"
	ViaLine   = "line" // streams over dedicated framed connections
	ViaHTTP   = "http"
)

// checkVia validates the name of a transport.
func checkVia(via string) error {
	if all := []string{ViaStream, ViaLine, ViaHTTP}; !slices.Contains(all, via) {
		return fmt.Errorf("bench: via %q: want one of %s", via, strings.Join(all, ", "))
	}
	return nil
}

// streamCredit is the total number of tasks that all agents may hold, running or in transit.
// minCredit is the minimum per agent.
const (
	streamCredit = 6144
	minCredit    = 32
)

// startStreamWorkers starts agents that use the Go client's stream, each on its own connection.
func (m *measurement) startStreamWorkers(work context.Context, workers *sync.WaitGroup) error {
	clients, err := dial(m.cluster, m.cfg.Agents, m.login)
	for i, c := range clients {
		w := &streamWorker{m: m, timeLeases: true, running: map[string]started{}}
		cfg := w.config(i, min(max(streamCredit/m.cfg.Agents, minCredit), api.MaxBatch))
		workers.Go(func() {
			defer c.Close()
			for work.Err() == nil {
				if err := c.WorkWith(work, cfg); err != nil {
					m.failed.Add(1)
					harness.Sleep(work, retryPause)
				}
			}
		})
	}
	return err
}

func (m *measurement) startStreamSubmitters(submit, work context.Context, submitters *sync.WaitGroup) error {
	for i := range m.nodes {
		if m.oneNode {
			i = 0
		}
		c, err := dialNode(m.cluster, i, m.login)
		if err != nil {
			return err
		}
		s := c.Submitter()
		var callers sync.WaitGroup
		for range submittersPerNode {
			callers.Go(func() { m.submitVia(submit, work, s) })
		}
		submitters.Go(func() {
			callers.Wait()
			s.Close()
			c.Close()
		})
	}
	return nil
}

// submitVia submits batches until ctx is done. The last batch may continue until the context drain is done.
func (m *measurement) submitVia(ctx, drain context.Context, s *qclient.Submitter) {
	for b := range m.batches(ctx) {
		verdicts, err := s.Submit(drain, b.specs)
		if err != nil {
			m.failed.Add(1)
			continue
		}
		acked := make([]time.Duration, 0, len(b.due))
		for i, v := range verdicts {
			if v.Error != nil {
				m.failed.Add(1)
				continue
			}
			m.acked.set(b.first + int64(i))
			m.checkPlacement(v.TaskID)
			acked = append(acked, b.due[i])
		}
		m.Submitted(acked)
	}
}

// streamWorker immediately completes every task that its agent receives.
type streamWorker struct {
	m          *measurement
	timeLeases bool // record the latency until each lease

	mu      sync.Mutex
	running map[string]started // tasks whose completion is not yet acknowledged
}

// config returns the settings of the i-th agent.
func (w *streamWorker) config(i, credit int) qclient.WorkConfig {
	return qclient.WorkConfig{Manifest: manifest(fmt.Sprint("bench-", i+1), capability), Batch: w.perform, Settled: w.settled, Credit: credit, Drain: time.Second}
}

type started struct {
	in input
	at time.Duration
}

func (w *streamWorker) perform(_ context.Context, tasks []qclient.Task) []api.Settlement {
	list := make([]api.Settlement, len(tasks))
	dues := make([]time.Duration, 0, len(tasks))
	now := w.m.Since()
	w.mu.Lock()
	for i := range tasks {
		t := &tasks[i]
		list[i] = api.Settlement{TaskID: t.TaskID, Epoch: t.Epoch, Verdict: "complete", Result: result}
		if in, ok := decodeInput(t.Input); ok {
			w.running[t.TaskID] = started{in, now}
			dues = append(dues, in.Due)
		}
	}
	w.mu.Unlock()
	if w.timeLeases {
		w.m.Taken(dues)
	}
	return list
}

func (w *streamWorker) settled(list []api.Settlement) {
	now := w.m.Since()
	dues := make([]time.Duration, 0, len(list))
	w.mu.Lock()
	for i := range list {
		x, ok := w.running[list[i].TaskID]
		delete(w.running, list[i].TaskID)
		if ok && w.m.First(x.in.Seq) {
			dues = append(dues, x.in.Due)
			w.m.kill.completed(list[i].TaskID, x.at, now)
		}
	}
	w.mu.Unlock()
	w.m.completedAt(dues, now)
}
