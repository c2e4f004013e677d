package bench

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Latencies are recorded in microseconds, up to ten minutes, with three significant digits.
const (
	maxLatency    = 10 * time.Minute
	latencyDigits = 3
)

// latencies is a histogram shared by goroutines, which record in batches.
type latencies struct {
	mu   sync.Mutex
	hist *hdrhistogram.Histogram // nil until the first sample
}

func newHistogram() *hdrhistogram.Histogram {
	return hdrhistogram.New(1, maxLatency.Microseconds(), latencyDigits)
}

// observe records d, clamped to the histogram's range.
func observe(h *hdrhistogram.Histogram, d time.Duration) {
	_ = h.RecordValue(min(max(d.Microseconds(), 1), maxLatency.Microseconds())) // fails only out of range
}

// record adds the latency of each task whose due time falls in the measured period [from, to).
func (l *latencies) record(now time.Duration, from, to int64, due []time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range due {
		if int64(d) < from || to != 0 && int64(d) >= to {
			continue
		}
		if l.hist == nil {
			l.hist = newHistogram()
		}
		observe(l.hist, now-d)
	}
}

// hasSamples reports whether any latency has been recorded.
func (l *latencies) hasSamples() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hist != nil
}

// Quantiles summarizes a latency distribution, in milliseconds.
type Quantiles struct {
	P50Millis  float64 `json:"p50_ms"`
	P99Millis  float64 `json:"p99_ms"`
	P999Millis float64 `json:"p99_9_ms"`
	MaxMillis  float64 `json:"max_ms"`
}

func (l *latencies) quantiles() Quantiles {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hist == nil {
		return Quantiles{}
	}
	return quantilesOf(l.hist)
}

func quantilesOf(h *hdrhistogram.Histogram) Quantiles {
	at := func(q float64) float64 { return float64(h.ValueAtQuantile(q)) / 1000 }
	return Quantiles{at(50), at(99), at(99.9), float64(h.Max()) / 1000}
}

// printSinceDue prints latencies that count from each task's scheduled time.
func (q Quantiles) printSinceDue(out io.Writer, name string) {
	fmt.Fprintf(out, "  %-21s p50 %.1f  p99 %.1f  p99.9 %.1f  max %.1f ms after it was due\n", name, q.P50Millis, q.P99Millis, q.P999Millis, q.MaxMillis)
}

// printSinceSent prints latencies that count from the start of each request.
func (q Quantiles) printSinceSent(out io.Writer, name string) {
	fmt.Fprintf(out, "  %-21s p50 %.2f  p99 %.2f  p99.9 %.2f  max %.1f ms after it was sent\n", name, q.P50Millis, q.P99Millis, q.P999Millis, q.MaxMillis)
}

// medianMillis sorts list and returns its median in milliseconds.
func medianMillis(list []time.Duration) float64 {
	slices.Sort(list)
	return float64(list[len(list)/2].Microseconds()) / 1e3
}
