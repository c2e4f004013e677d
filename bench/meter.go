package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	mathbits "math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/chaos/proc"
)

// MeterConfig configures the load that a [Meter] schedules.
type MeterConfig struct {
	Rate   int   // open-loop tasks per second; 0 means closed loop
	Window int   // tasks in flight when Rate is 0
	Batch  int   // maximum tasks per call to Next
	Limit  int64 // total tasks, ignoring Window; 0 means unlimited
}

// A Meter schedules tasks for a load generator and records when they are acknowledged and completed. In an
// open loop, latency counts from each task's scheduled time, so a stall adds to the latency of every task
// that it delays. Its methods are safe for concurrent use.
type Meter struct {
	cfg       MeterConfig
	began     time.Time
	sched     *schedule
	window    chan struct{}
	next      atomic.Int64 // sequence number of the next task
	acked     bits         // sequence numbers of tasks whose submission was acknowledged
	done      bits         // sequence numbers of tasks whose completion was acknowledged
	completed atomic.Int64 // number of elements in done
	from, to  atomic.Int64 // measured period, in nanoseconds since m.began; m.to is 0 until it ends
	submitLag latencies    // from a task's due time until its submission is acknowledged
	takeLag   latencies    // from a task's due time until a worker receives it
	endLag    latencies    // from a task's due time until its completion is acknowledged
	perStep   struct {
		sync.Mutex
		counts []int64 // completions in each timelineStep since m.began
	}
}

// timelineStep is the resolution of the completion timeline. An hour takes 36,000 counters.
const timelineStep = 100 * time.Millisecond

// NewMeter returns a Meter and starts its clock.
func NewMeter(cfg MeterConfig) *Meter {
	m := &Meter{cfg: cfg, began: time.Now(), sched: &schedule{rate: cfg.Rate}, window: make(chan struct{}, max(cfg.Window, 1))}
	m.from.Store(int64(maxDuration) * 4) // record nothing until the warm-up is over
	return m
}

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
	return first, slices.Repeat([]time.Duration{m.Since()}, n), true
}

// admit waits until the window allows another task in flight, and then admits up to one batch of tasks.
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

// lost returns the number of acknowledged tasks that have not been completed.
func (m *Meter) lost() int { return m.acked.minus(&m.done) }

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
	Latency     Quantiles // from a task's due time to its completion
}

// Measure waits for the warm-up and then measures for the given duration. It measures for longer if no task
// has completed by then.
func (m *Meter) Measure(ctx context.Context, warmUp, duration time.Duration) (MeterReport, error) {
	return m.summarize(m.measure(ctx, nil, warmUp, duration, m.endLag.hasSamples))
}

// summarize converts the result of Meter.measure into a report.
func (m *Meter) summarize(got period, err error) (MeterReport, error) {
	if err == nil && got.completed == 0 {
		err = errors.New("bench: nothing was completed")
	}
	return MeterReport{Seconds: got.seconds, Completed: got.completed, PerSecond: got.perSecond, SubmitAcked: m.submitLag.quantiles(), Latency: m.endLag.quantiles()}, err
}

// measure waits for the warm-up and then measures for the given duration. If necessary, it continues until
// a task has completed and the function sampled returns true. The result includes the nodes' CPU time.
func (m *Meter) measure(ctx context.Context, nodes []*proc.Node, warmUp, duration time.Duration, sampled func() bool) (period, error) {
	harness.Sleep(ctx, warmUp)
	before, err := m.mark(nodes)
	if err != nil {
		return period{}, err
	}
	m.from.Store(int64(before.at))
	awaitSamples(ctx, duration, func() bool { return m.completed.Load() > before.completed && sampled() })
	after, err := m.mark(nodes)
	m.to.Store(int64(after.at))
	return after.since(before), cmp.Or(ctx.Err(), err)
}

// awaitSamples waits for the given duration. It then waits up to drainWait for the function sampled to
// return true, because a busy machine may not have produced a sample yet.
func awaitSamples(ctx context.Context, duration time.Duration, sampled func() bool) {
	harness.Sleep(ctx, duration)
	for began := time.Now(); !sampled() && time.Since(began) < drainWait && ctx.Err() == nil; {
		harness.Sleep(ctx, retryPause)
	}
}

// mark is a snapshot of the counters at one point in time.
type mark struct {
	at        time.Duration
	completed int64
	byNode    []time.Duration // CPU time of each node process, including exited ones
	nodes     time.Duration   // sum of byNode
	self      time.Duration   // CPU time of this process
	waits     ApplyWaits      // from running nodes only
}

func (m *Meter) mark(nodes []*proc.Node) (mark, error) {
	k := mark{at: m.Since(), completed: m.completed.Load(), self: selfCPU()}
	for _, n := range nodes {
		d, err := n.Process().CPU()
		if err != nil {
			return k, fmt.Errorf("bench: %w", err)
		}
		k.byNode, k.nodes = append(k.byNode, d), k.nodes+d
	}
	return k, nil
}

// period is the difference between two marks.
type period struct {
	completed                    int64
	seconds, perSecond           float64
	nodesMicros, generatorMicros float64 // core-µs per completed task
}

func (k mark) since(before mark) period {
	s := period{completed: k.completed - before.completed, seconds: (k.at - before.at).Seconds()}
	each := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(max(s.completed, 1)) }
	s.perSecond = float64(s.completed) / s.seconds
	s.nodesMicros, s.generatorMicros = each(k.nodes-before.nodes), each(k.self-before.self)
	return s
}

// bitBlock is the number of bits per block (128 KiB).
const bitBlock = 1 << 20

type bitsBlock [bitBlock / 64]atomic.Uint64

// bits is a concurrent set of sequence numbers below maxTasks. Blocks are allocated on demand and
// never moved, so words can be updated atomically while the set grows.
type bits struct {
	blocks [maxTasks / bitBlock]atomic.Pointer[bitsBlock]
}

// set adds n and reports whether it was absent.
func (b *bits) set(n int64) bool {
	block := &b.blocks[n/bitBlock]
	if block.Load() == nil {
		block.CompareAndSwap(nil, new(bitsBlock))
	}
	i := n % bitBlock
	mask := uint64(1) << (i % 64)
	return block.Load()[i/64].Or(mask)&mask == 0
}

// minus counts the elements of b that are not in the other set.
func (b *bits) minus(other *bits) (n int) {
	for i := range b.blocks {
		mine, theirs := b.blocks[i].Load(), other.blocks[i].Load()
		if mine == nil {
			continue
		}
		for w := range mine {
			word := mine[w].Load()
			if theirs != nil {
				word &^= theirs[w].Load()
			}
			n += mathbits.OnesCount64(word)
		}
	}
	return n
}
