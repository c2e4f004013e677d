package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
)

// The load keeps every shard busy, but is light enough to run on two cores.
const (
	submitters     = 3
	workers        = 4
	submitInterval = 80 * time.Millisecond // per submitter
	maxSubmitBatch = 12
	maxLeaseBatch  = 24
	leaseWait      = 500 * time.Millisecond
	requestTimeout = 5 * time.Second // after a timeout, the outcome is unknown
	retryPause     = 100 * time.Millisecond
	taskLease      = 2.0 // seconds until an abandoned task is requeued
)

// Stream IDs of the random sources derived from a run's seed.
const (
	seedNemesis uint64 = iota
	seedSubmitter
	seedWorker = seedSubmitter + submitters
)

var capabilities = []string{"count:up", "count:down"}

// load runs submitters and workers against a cluster and records their history.
type load struct {
	h      *History
	nodes  []wire.Client
	seed   uint64
	calm   atomic.Bool  // faults are over: workers complete every task and actors stop crashing
	deaths atomic.Int64 // actor crashes
	lie    bool         // for tests: verify tasks always report no effect
}

func (l *load) any(rng *rand.Rand) wire.Client { return l.nodes[rng.IntN(len(l.nodes))] }

// submit submits tasks until ctx is done. It retries each key until it is acknowledged or drain is
// done. One submission in six reuses an earlier key.
func (l *load) submit(ctx, drain context.Context, n int) {
	rng := rand.New(rand.NewPCG(l.seed, seedSubmitter+uint64(n)))
	var old []api.TaskSpec
	for i := 0; pause(ctx, submitInterval); {
		specs := make([]api.TaskSpec, 1+rng.IntN(maxSubmitBatch))
		for k := range specs {
			if len(old) > 0 && rng.IntN(6) == 0 {
				specs[k] = old[rng.IntN(len(old))]
				continue
			}
			specs[k] = spec(fmt.Sprintf("s%d-%d", n, i), i)
			i++
			old = append(old, specs[k])
		}
		l.submitUntilAcked(drain, rng, unique(specs))
	}
}

// unique removes specs with duplicate keys.
func unique(specs []api.TaskSpec) []api.TaskSpec {
	seen := map[string]bool{}
	return slices.DeleteFunc(specs, func(s api.TaskSpec) bool {
		dup := seen[s.IdempotencyKey]
		seen[s.IdempotencyKey] = true
		return dup
	})
}

func spec(key string, i int) api.TaskSpec {
	action, target, _ := api.SplitCapability(capabilities[i%len(capabilities)])
	retries := 1000 // abandoned attempts count, and retries must not run out
	return api.TaskSpec{
		Action: action, Target: target, IdempotencyKey: key, LeaseSeconds: taskLease,
		Input:       json.RawMessage(fmt.Sprintf(`{"n":%d}`, i)),
		Priority:    []string{"low", "normal", "high"}[i%3],
		RetryPolicy: &api.RetryPolicy{MaxRetries: &retries, Backoff: "fixed", InitialDelaySeconds: 0.1},
	}
}

// submitUntilAcked retries on random nodes, with the same keys, until every task is acknowledged.
func (l *load) submitUntilAcked(ctx context.Context, rng *rand.Rand, specs []api.TaskSpec) {
	for len(specs) > 0 && ctx.Err() == nil {
		began := l.h.tick()
		rctx, cancel := context.WithTimeout(ctx, requestTimeout)
		verdicts, err := l.any(rng).Submit(rctx, specs)
		cancel()
		span := Span{began, l.h.tick()}
		var left []api.TaskSpec
		for i, s := range specs {
			sub := Submission{Span: span, Key: s.IdempotencyKey, Answer: answerOf(err)}
			if err == nil {
				v := verdicts[i]
				sub.Answer = answerOf(refusal(v.Error))
				sub.TaskID, sub.State, sub.Replayed = v.TaskID, v.State, v.Replayed
			}
			if sub.Answer != Acked {
				left = append(left, s)
			}
			l.h.submitted(sub)
		}
		if specs = left; len(specs) > 0 {
			pause(ctx, retryPause)
		}
	}
}

// refusal converts e to an error, avoiding a typed nil.
func refusal(e *api.Error) error {
	if e == nil {
		return nil
	}
	return e
}

func answerOf(err error) Answer {
	switch {
	case err == nil:
		return Acked
	case wire.Certain(err):
		return Refused
	}
	return Unknown
}

// worker leases and settles tasks until ctx is done. It completes most tasks, but fails some,
// abandons some and settles some after their lease expires.
func (l *load) worker(ctx context.Context, n int) {
	w := &worker{
		load: l, id: fmt.Sprintf("w%d", n), rng: rand.New(rand.NewPCG(l.seed, seedWorker+uint64(n))),
	}
	w.node = l.any(w.rng)
	defer w.late.Wait()
	can := capabilities
	if n == workers-1 {
		can = can[:1] // only half of the capabilities
	}
	for !w.register(ctx, can...) {
		if !pause(ctx, retryPause) {
			return
		}
	}
	for ctx.Err() == nil {
		tasks, ok := w.lease(ctx)
		if !ok {
			w.node = l.any(w.rng)
			pause(ctx, retryPause)
			continue
		}
		w.work(ctx, tasks)
	}
}

type worker struct {
	*load
	id   string
	rng  *rand.Rand // worker goroutine only
	node wire.Client
	late sync.WaitGroup // deliberately late settlements
}

// register registers the agent and reports whether it succeeded.
func (w *worker) register(ctx context.Context, can ...string) bool {
	rctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := w.node.Register(rctx, w.id, can...); err != nil {
		w.node = w.any(w.rng)
		return false
	}
	return true
}

func (w *worker) lease(ctx context.Context) ([]api.Lease, bool) {
	began := w.h.tick()
	rctx, cancel := context.WithTimeout(ctx, leaseWait+requestTimeout)
	defer cancel()
	tasks, err := w.node.Lease(rctx, w.id, 1+w.rng.IntN(maxLeaseBatch), leaseWait)
	if err != nil {
		return nil, false
	}
	span := Span{began, w.h.tick()}
	for _, t := range tasks {
		w.h.granted(Grant{Span: span, TaskID: t.TaskID, AgentID: w.id, Epoch: t.Epoch})
	}
	return tasks, true
}

// Percentage of tasks that a worker fails, abandons, delays or hands off.
const (
	failShare, forgetShare, lateShare = 5, 3, 4
	handShare                         = 4
	lateBy                            = time.Duration(1.5 * taskLease * float64(time.Second))
)

func (w *worker) work(ctx context.Context, tasks []api.Lease) {
	var now, later []api.Settlement
	for _, t := range tasks {
		s := api.Settlement{TaskID: t.TaskID, Epoch: t.Epoch, Verdict: "complete", Result: json.RawMessage(fmt.Sprintf(`"%s@%d"`, w.id, t.Epoch))}
		switch draw := w.rng.IntN(100); {
		case w.calm.Load():
			now = append(now, s)
		case draw < failShare:
			s.Verdict, s.Result, s.Error = "fail", nil, "injected failure"
			now = append(now, s)
		case draw < failShare+forgetShare:
		case draw < failShare+forgetShare+lateShare:
			later = append(later, s)
		case draw < failShare+forgetShare+lateShare+handShare:
			w.handOver(ctx, t, s)
		default:
			now = append(now, s)
		}
	}
	w.settle(ctx, w.rng, w.id, now)
	if len(later) > 0 {
		rng := rand.New(rand.NewPCG(w.rng.Uint64(), 0))
		w.late.Go(func() {
			if pause(ctx, lateBy) {
				w.settle(ctx, rng, w.id, later)
			}
		})
	}
}

// settle retries until every outcome is known, with the same epoch, on random nodes.
func (w *worker) settle(ctx context.Context, rng *rand.Rand, agent string, list []api.Settlement) {
	for first := true; len(list) > 0 && ctx.Err() == nil; first = false {
		node := w.any(rng)
		if !first {
			pause(ctx, retryPause)
		}
		began := w.h.tick()
		rctx, cancel := context.WithTimeout(ctx, requestTimeout)
		verdicts, err := node.Settle(rctx, agent, list)
		cancel()
		span := Span{began, w.h.tick()}
		var left []api.Settlement
		for i, s := range list {
			rec := Settling{Span: span, TaskID: s.TaskID, AgentID: agent, Epoch: s.Epoch, Verdict: s.Verdict, Result: string(s.Result), Answer: answerOf(err)}
			again := err != nil
			if err == nil {
				v := verdicts[i]
				rec.Answer = answerOf(refusal(v.Error))
				rec.State, rec.Replayed = v.State, v.Replayed
				if v.Error != nil {
					rec.Code = v.Error.Code
					again = v.Error.Retry != api.RetryNo
				}
			}
			if again {
				left = append(left, s)
			}
			w.h.settled(rec)
		}
		list = left
	}
}
