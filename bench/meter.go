package bench

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// MeterConfig configures the load that a [Meter] schedules.
type MeterConfig struct {
	Rate   int   // open-loop tasks per second; 0 means closed loop
	Window int   // tasks in flight when Rate is 0
	Batch  int   // maximum tasks per call to Next
	Limit  int64 // total tasks, ignoring Window; 0 means unlimited
}

// A Meter schedules tasks for a load generator and records when they are acknowledged and
// completed. In an open loop, latency counts from each task's scheduled time, so a stall is charged
// to every task it delays. Its methods are safe for concurrent use.
type Meter struct {
	cfg       MeterConfig
	began     time.Time
	sched     *schedule
	window    chan struct{}
	next      atomic.Int64 // sequence number of the next task
	done      bits         // completion acknowledged, by sequence number
	completed atomic.Int64 // number of elements in done
	from, to  atomic.Int64 // measured period in nanoseconds since began; to is 0 until it ends
	submitLag latencies    // from due to acknowledged
	takeLag   latencies    // from due to handed to a worker
	endLag    latencies    // from due to completion acknowledged
	perStep   struct {
		sync.Mutex
		counts []int64 // completions per timelineStep since began
	}
}

// timelineStep is the resolution of the completion timeline. An hour takes 36,000 counters.
const timelineStep = 100 * time.Millisecond

// NewMeter returns a Meter and starts its clock.
func NewMeter(cfg MeterConfig) *Meter {
	m := &Meter{cfg: cfg, began: time.Now(), sched: newSchedule(cfg.Rate), window: make(chan struct{}, max(cfg.Window, 1))}
	m.from.Store(int64(maxDuration) * 4) // record nothing until the warm-up is over
	return m
}

// restart resets the clock. It must be called before the first Next.
func (m *Meter) restart() { m.began = time.Now() }

// Since returns the elapsed time on the meter's clock.
func (m *Meter) Since() time.Duration { return time.Since(m.began) }

// Next waits for the next batch and returns its first sequence number and each task's due time. ok
// is false once ctx is done or the limit is reached.
func (m *Meter) Next(ctx context.Context) (first int64, due []time.Duration, ok bool) {
	if m.cfg.Rate > 0 {
		first, n, ok := m.sched.take(ctx, m.Since, m.cfg.Batch)
		due = make([]time.Duration, n)
		for i := range due {
			due[i] = m.sched.due(first + int64(i))
		}
		return first, due, ok
	}
	var n int
	if m.cfg.Limit > 0 {
		first = m.next.Add(int64(m.cfg.Batch)) - int64(m.cfg.Batch)
		n = int(min(int64(m.cfg.Batch), m.cfg.Limit-first))
	} else if n = m.admit(ctx); n > 0 {
		first = m.next.Add(int64(n)) - int64(n)
	}
	if n <= 0 || ctx.Err() != nil {
		return 0, nil, false
	}
	due = make([]time.Duration, n)
	now := m.Since()
	for i := range due {
		due[i] = now
	}
	return first, due, true
}

// admit waits for a free slot in the window and then takes up to a batch of slots.
func (m *Meter) admit(ctx context.Context) (n int) {
	select {
	case m.window <- struct{}{}:
	case <-ctx.Done():
		return 0
	}
	for n = 1; n < m.cfg.Batch; n++ {
		select {
		case m.window <- struct{}{}:
		default:
			return n
		}
	}
	return n
}

// Submitted records that the submission of tasks was just acknowledged.
func (m *Meter) Submitted(due []time.Duration) { m.record(&m.submitLag, m.Since(), due) }

// Taken records that workers just received tasks.
func (m *Meter) Taken(due []time.Duration) { m.record(&m.takeLag, m.Since(), due) }

// First marks task seq as completed and reports whether this is its first completion.
func (m *Meter) First(seq int64) bool { return seq >= 0 && seq < maxTasks && m.done.set(seq) }

// Completed records the first completion of tasks.
func (m *Meter) Completed(due []time.Duration) { m.completedAt(due, m.Since()) }

func (m *Meter) completedAt(due []time.Duration, now time.Duration) {
	m.completed.Add(int64(len(due)))
	m.perStep.Lock()
	for step := int(now / timelineStep); step >= len(m.perStep.counts); {
		m.perStep.counts = append(m.perStep.counts, 0)
	}
	m.perStep.counts[now/timelineStep] += int64(len(due))
	m.perStep.Unlock()
	m.record(&m.endLag, now, due)
	if m.cfg.Rate > 0 || m.cfg.Limit > 0 {
		return
	}
	for range due {
		<-m.window
	}
}

// record adds the latencies of tasks due within the measured period.
func (m *Meter) record(l *latencies, now time.Duration, due []time.Duration) {
	l.record(now, m.from.Load(), m.to.Load(), due)
}

// MeterReport holds the results of the measured period.
type MeterReport struct {
	Seconds     float64
	Completed   int64
	PerSecond   float64
	SubmitAcked Quantiles
	Latency     Quantiles // from due to completed
}

// Measure waits for the warm-up and then measures for duration, or longer if no task has completed
// by then.
func (m *Meter) Measure(ctx context.Context, warmUp, duration time.Duration) (MeterReport, error) {
	pause(ctx, warmUp)
	from, before := m.Since(), m.completed.Load()
	m.from.Store(int64(from))
	awaitSamples(ctx, duration, m.endLag.hasSamples)
	to, after := m.Since(), m.completed.Load()
	m.to.Store(int64(to))
	r := MeterReport{Seconds: (to - from).Seconds(), Completed: after - before, SubmitAcked: m.submitLag.quantiles(), Latency: m.endLag.quantiles()}
	r.PerSecond = float64(r.Completed) / r.Seconds
	if ctx.Err() == nil && r.Completed == 0 {
		return r, errors.New("bench: nothing was completed")
	}
	return r, ctx.Err()
}
