package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
)

// FleetQueue is a task queue under the load of [Fleet]. Module bench/peers implements it for other systems,
// so that all of them run the same load generator.
type FleetQueue interface {
	// Agent runs the i-th agent on its own connection until ctx is done. The agent takes one task at a time
	// and calls perform, which returns the task's result. It passes that result to completed once the queue
	// has acknowledged the completion. An error aborts the benchmark.
	Agent(ctx context.Context, i int, perform func(ctx context.Context, input []byte) []byte, completed func(result []byte)) error
	// Submitter opens the i-th submitter's connection.
	Submitter(ctx context.Context, i int) (FleetSubmitter, error)
}

// FleetSubmitter is a connection that submits one task per request.
type FleetSubmitter interface {
	// Submit returns once the queue has acknowledged the task. After an error, it is called again with the
	// same idempotency key.
	Submit(ctx context.Context, key string, input []byte) error
	Close()
}

// MeasureFleet runs a throughput workload of [Fleet] on another system. It returns an error if an
// acknowledged task was never completed.
func MeasureFleet(ctx context.Context, cfg FleetConfig, q FleetQueue) (MeterReport, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return MeterReport{}, err
	}
	l := newFleetLoad(cfg)
	var rep MeterReport
	err = l.run(ctx, q, func(ctx context.Context) (err error) {
		rep, err = l.Measure(ctx, cfg.WarmUp, cfg.Duration)
		return err
	})
	return rep, cmp.Or(err, lostTasks(l.lost()))
}

func lostTasks(n int) error {
	if n > 0 {
		return fmt.Errorf("bench: %d acknowledged tasks were still incomplete after %v without progress", n, drainWait)
	}
	return nil
}

// fleetLoad is the state shared by the agents and submitters of one run.
type fleetLoad struct {
	*Meter
	cfg     FleetConfig
	gaps    latencies    // from the end of an agent's task to the start of its next
	retried atomic.Int64 // failed submissions
}

// newFleetLoad returns a load whose window keeps one task queued for each agent, besides the running one.
func newFleetLoad(cfg FleetConfig) *fleetLoad {
	return &fleetLoad{cfg: cfg, Meter: NewMeter(MeterConfig{Rate: cfg.Rate, Window: 2*cfg.Agents + cfg.Submitters, Batch: 1})}
}

// run starts the load and calls measure. It then stops submitting and waits for the remaining tasks.
func (l *fleetLoad) run(ctx context.Context, q FleetQueue, measure func(context.Context) error) error {
	var agents, submitters sync.WaitGroup
	defer agents.Wait()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	submitting, stopSubmitting := context.WithCancel(ctx)
	defer stopSubmitting()
	for i := range l.cfg.Agents {
		agents.Go(func() {
			if err := q.Agent(ctx, i, l.newPerformer(), l.complete); err != nil {
				abort(fmt.Errorf("bench: agent %d: %w", i, err))
			}
		})
	}
	for i := range l.cfg.Submitters {
		submitters.Go(func() {
			if err := l.submit(ctx, submitting, q, i); err != nil {
				abort(fmt.Errorf("bench: submitter %d: %w", i, err))
			}
		})
	}
	err := measure(ctx)
	stopSubmitting()
	submitters.Wait()
	if err == nil {
		awaitZero(ctx, l.lost)
	}
	return cmp.Or(context.Cause(ctx), err)
}

// awaitZero waits until remaining returns 0. It returns false if ctx is done first, or if the value stays
// the same for drainWait.
func awaitZero(ctx context.Context, remaining func() int) bool {
	last, changed := 0, time.Now()
	for n := remaining(); n != 0; n = remaining() {
		if n != last {
			last, changed = n, time.Now()
		}
		if time.Since(changed) > drainWait || !harness.Sleep(ctx, retryPause) {
			return false
		}
	}
	return true
}

// submit runs the i-th submitter. Once submitting is done, it finishes the current task and returns.
func (l *fleetLoad) submit(ctx, submitting context.Context, q FleetQueue, i int) error {
	s, err := q.Submitter(ctx, i)
	if err != nil {
		return err
	}
	defer s.Close()
	corpus := corpora[l.cfg.Content]()
	for {
		seq, due, ok := l.Next(submitting)
		if !ok {
			return nil
		}
		if seq >= maxTasks {
			return errors.New("too many tasks; use a shorter duration")
		}
		key, input := strconv.FormatInt(seq, 36), fleetInput(corpus, seq, due[0], l.cfg.PayloadBytes)
		err := harness.Retry(ctx, drainWait, func() error {
			err := s.Submit(ctx, key, input)
			if err != nil {
				l.retried.Add(1)
			}
			return err
		})
		if err != nil {
			return err
		}
		l.acked.set(seq)
		l.Submitted(due)
	}
}

// newPerformer returns the handler of one agent. A task takes between 0.5 and 1.5 times the configured
// duration, so that the agents do not run in lockstep.
func (l *fleetLoad) newPerformer() func(context.Context, []byte) []byte {
	var ended [1]time.Duration
	return func(ctx context.Context, input []byte) []byte {
		if ended[0] > 0 {
			l.record(&l.gaps, l.Since(), ended[:])
		}
		if l.cfg.TaskDuration > 0 {
			harness.Sleep(ctx, l.cfg.TaskDuration/2+rand.N(l.cfg.TaskDuration))
		}
		ended[0] = l.Since()
		return fleetResult(input)
	}
}

func (l *fleetLoad) complete(result []byte) {
	if in, ok := decodeInput(result); ok && l.First(in.Seq) {
		l.Completed([]time.Duration{in.Due})
	}
}
