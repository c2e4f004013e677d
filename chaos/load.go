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

	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
)

// The load keeps every shard busy, but is light enough to run on two cores.
const (
	submitters     = 3
	workers        = 4
	submitInterval = 80 * time.Millisecond // time between submissions of one submitter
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
	h             *History
	promises      *promise.History // of the actors
	nodes         []wire.Client
	seed          uint64
	slowdown      int          // multiplies the pauses between requests; the default is 1
	faultsOver    atomic.Bool  // faults are over: workers complete every task and actors stop crashing
	actorCrashes  atomic.Int64 // actor crashes
	upgrading     bool         // some nodes may run an earlier release
	lyingVerifier bool         // for tests: verify tasks always report no effect
}

func (l *load) any(rng *rand.Rand) wire.Client { return l.nodes[rng.IntN(len(l.nodes))] }

func (l *load) rest(ctx context.Context, d time.Duration) bool {
	return pause(ctx, d*time.Duration(max(1, l.slowdown)))
}

// submit submits tasks until ctx is done. It retries each submission until the cluster acknowledges it or
// the context drain is done. One submission in six reuses an earlier key.
func (l *load) submit(ctx, drain context.Context, n int) {
	rng := rand.New(rand.NewPCG(l.seed, seedSubmitter+uint64(n)))
	var old []api.TaskSpec
	for i := 0; l.rest(ctx, submitInterval); {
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
	retries := 1000 // abandoned attempts use up retries, which must not run out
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
				sub.Answer = answerOf(asError(v.Error))
				sub.TaskID, sub.State, sub.Replayed = v.TaskID, v.State, v.Replayed
			}
			if sub.Answer != Acked {
				left = append(left, s)
			}
			record(l.h, &l.h.Submissions, sub)
		}
		if specs = left; len(specs) > 0 {
			pause(ctx, retryPause)
		}
	}
}

// asError converts e to an error, avoiding a typed nil.
func asError(e *api.Error) error {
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
	w := &worker{load: l, id: fmt.Sprintf("w%d", n), rng: rand.New(rand.NewPCG(l.seed, seedWorker+uint64(n)))}
	defer w.late.Wait()
	can := capabilities
	if n == workers-1 {
		can = can[:1] // this worker gets only half of the capabilities
	}
	w.poll(ctx, can, func(tasks []api.Lease) { w.work(ctx, tasks) })
}

type worker struct {
	*load
	id   string
	rng  *rand.Rand     // used only by the worker's goroutine
	late sync.WaitGroup // deliberately late settlements
}

// poll registers the agent and calls the function handle with each batch of leases, until ctx is done. It
// switches to a random node after each error.
func (w *worker) poll(ctx context.Context, can []string, handle func([]api.Lease)) {
	node, registered := w.any(w.rng), false
	for ctx.Err() == nil {
		var tasks []api.Lease
		var err error
		call, cancel := context.WithTimeout(ctx, leaseWait+requestTimeout)
		began := w.h.tick()
		if registered {
			tasks, err = node.Lease(call, w.id, 1+w.rng.IntN(maxLeaseBatch), leaseWait)
		} else {
			err = node.Register(call, w.id, can...)
		}
		span := Span{began, w.h.tick()}
		cancel()
		if err != nil {
			node = w.any(w.rng)
			pause(ctx, retryPause)
			continue
		}
		registered = true
		for _, t := range tasks {
			record(w.h, &w.h.Grants, Grant{Span: span, TaskID: t.TaskID, AgentID: w.id, Epoch: t.Epoch})
		}
		handle(tasks)
	}
}

// completion returns a settlement whose result identifies the agent and the epoch.
func completion(task, agent string, epoch uint64) api.Settlement {
	return api.Settlement{TaskID: task, Epoch: epoch, Verdict: "complete", Result: fmt.Appendf(nil, `"%s@%d"`, agent, epoch)}
}

// Percentage of tasks that a worker fails, abandons, delays or hands off.
const (
	failShare, abandonShare, lateShare = 5, 3, 4
	handoffShare                       = 4
	lateBy                             = time.Duration(1.5 * taskLease * float64(time.Second))
)

func (w *worker) work(ctx context.Context, tasks []api.Lease) {
	var now, later []api.Settlement
	for _, t := range tasks {
		s := completion(t.TaskID, w.id, t.Epoch)
		switch draw := w.rng.IntN(100); {
		case w.faultsOver.Load():
			now = append(now, s)
		case draw < failShare:
			s.Verdict, s.Result, s.Error = "fail", nil, "injected failure"
			now = append(now, s)
		case draw < failShare+abandonShare:
		case draw < failShare+abandonShare+lateShare:
			later = append(later, s)
		case draw < failShare+abandonShare+lateShare+handoffShare:
			w.handOff(ctx, t, s)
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

// settle sends settlements to random nodes, retrying with the same epochs until every outcome is known.
func (l *load) settle(ctx context.Context, rng *rand.Rand, agent string, list []api.Settlement) {
	for first := true; len(list) > 0 && ctx.Err() == nil; first = false {
		node := l.any(rng)
		if !first {
			pause(ctx, retryPause)
		}
		began := l.h.tick()
		rctx, cancel := context.WithTimeout(ctx, requestTimeout)
		verdicts, err := node.Settle(rctx, agent, list)
		cancel()
		span := Span{began, l.h.tick()}
		var left []api.Settlement
		for i, s := range list {
			rec := Settling{Span: span, TaskID: s.TaskID, AgentID: agent, Epoch: s.Epoch, Verdict: s.Verdict, Result: string(s.Result), Answer: answerOf(err)}
			retry := err != nil
			if err == nil {
				v := verdicts[i]
				rec.Answer = answerOf(asError(v.Error))
				rec.State, rec.Replayed = v.State, v.Replayed
				if v.Error != nil {
					rec.Code = v.Error.Code
					retry = v.Error.Retry != api.RetryNo
				}
			}
			if retry {
				left = append(left, s)
			}
			record(l.h, &l.h.Settlings, rec)
		}
		list = left
	}
}

// handOff hands a task off to another worker, which completes it. The sender then tries to
// complete it too, which must be rejected. If the handoff fails or its outcome is unknown, the
// sender completes the task or the lease expires.
func (w *worker) handOff(ctx context.Context, t api.Lease, own api.Settlement) {
	to := fmt.Sprintf("w%d", w.rng.IntN(workers))
	rctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	h, err := w.any(w.rng).Offer(rctx, api.Offer{TaskID: t.TaskID, AgentID: w.id, Epoch: t.Epoch, ToAgent: to, Key: fmt.Sprintf("%s@%d", w.id, t.Epoch),
		Context: api.Pack{Description: "count on"}})
	if err == nil {
		w.accept(rctx, t.TaskID, h.HandoffID, to)
	}
	w.settle(ctx, w.rng, w.id, []api.Settlement{own})
}

// accept retries a handoff on random nodes until its outcome is known, and completes the task if it
// was accepted.
func (w *worker) accept(ctx context.Context, task, handoff, to string) {
	for ctx.Err() == nil {
		began := w.h.tick()
		got, err := w.any(w.rng).Accept(ctx, handoff, to)
		if err == nil && got.Task != nil {
			record(w.h, &w.h.Grants, Grant{Span: Span{began, w.h.tick()}, TaskID: task, AgentID: to, Epoch: got.Task.Epoch, Handed: true})
			w.settle(ctx, w.rng, to, []api.Settlement{completion(task, to, got.Task.Epoch)})
			return
		}
		if err == nil || answerOf(err) == Refused {
			return
		}
		pause(ctx, retryPause)
	}
}
