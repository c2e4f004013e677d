package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"iter"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/bench/internal/harness"
	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

// dispatchInterval is the minimum time between open-loop requests, so at 8,000 tasks per second
// each request carries eight. The batching delay counts toward latency.
const dispatchInterval = time.Millisecond

// schedule is an open-loop schedule: task i is due i/rate after the start, regardless of earlier
// tasks.
type schedule struct {
	rate int
	mu   struct {
		sync.Mutex
		taken int64         // tasks handed out
		last  time.Duration // time of the last take
	}
}

// due returns the scheduled time of task i.
func (s *schedule) due(i int64) time.Duration {
	return time.Duration(float64(i) / float64(s.rate) * float64(time.Second))
}

// take waits until tasks are due and returns up to limit tasks. One caller sleeps while holding the mutex,
// and the other callers wait for the mutex.
func (s *schedule) take(ctx context.Context, now func() time.Duration, limit int) (first int64, n int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil {
		return 0, 0, false
	}
	if wait := max(s.due(s.mu.taken), s.mu.last+dispatchInterval) - now(); wait > 0 && !harness.Sleep(ctx, wait) {
		return 0, 0, false
	}
	s.mu.last = now()
	due := int64(s.mu.last.Seconds()*float64(s.rate)) + 1 // tasks 0 to due-1
	n = int(min(max(due-s.mu.taken, 1), int64(limit)))
	first = s.mu.taken
	s.mu.taken += int64(n)
	return first, n, true
}

// batch is a group of tasks with consecutive sequence numbers.
type batch struct {
	first int64
	specs []api.TaskSpec
	due   []time.Duration
}

// batches yields each batch when it is due, until ctx is done.
func (m *measurement) batches(ctx context.Context) iter.Seq[batch] {
	return func(yield func(batch) bool) {
		for {
			first, due, ok := m.Next(ctx)
			if !ok || first+int64(len(due)) > maxTasks {
				return
			}
			specs := make([]api.TaskSpec, len(due))
			for i := range specs {
				specs[i] = m.spec(first+int64(i), due[i])
			}
			if !yield(batch{first, specs, due}) {
				return
			}
		}
	}
}

// input is a task's payload. It identifies the task without a lookup table.
type input struct {
	Seq int64
	Due time.Duration
}

// Fixed fragments of an encoded input.
const (
	inputSeq  = `{"s":`
	inputDue  = `,"d":`
	inputFill = `,"p":"`
	inputEnd  = `"}`
)

var padding = strings.Repeat("x", maxPayload)

// encodeInput encodes an input, padded to size bytes if it is shorter.
func encodeInput(seq int64, due time.Duration, size int) json.RawMessage {
	b := make([]byte, 0, max(size, minPayload))
	b = strconv.AppendInt(append(b, inputSeq...), seq, 10)
	b = strconv.AppendInt(append(b, inputDue...), int64(due), 10)
	b = append(b, inputFill...)
	b = append(b, padding[:min(max(size-len(b)-len(inputEnd), 0), len(padding))]...)
	return append(b, inputEnd...)
}

// decodeInput parses only the exact format of encodeInput. General JSON decoding would take a
// quarter of the generator's CPU.
func decodeInput(b []byte) (in input, ok bool) {
	if in.Seq, b, ok = cutNumber(b, inputSeq); !ok || in.Seq >= maxTasks {
		return in, false
	}
	due, b, ok := cutNumber(b, inputDue)
	in.Due = time.Duration(due)
	return in, ok && bytes.HasPrefix(b, []byte(inputFill))
}

// cutNumber removes the given name and the digits after it from the start of b, and returns the number.
func cutNumber(b []byte, name string) (n int64, rest []byte, ok bool) {
	b, ok = bytes.CutPrefix(b, []byte(name))
	for ok && len(b) > 0 && b[0] >= '0' && b[0] <= '9' && n < 1<<59 {
		n, b = 10*n+int64(b[0]-'0'), b[1:]
	}
	return n, b, ok
}

func (m *measurement) spec(seq int64, due time.Duration) api.TaskSpec {
	action, target, _ := api.SplitCapability(capability)
	s := api.TaskSpec{
		Action: action, Target: target, IdempotencyKey: m.key(seq), LeaseSeconds: leaseSeconds,
		Input: encodeInput(seq, due, m.cfg.PayloadBytes), Guarantee: m.cfg.Guarantee,
	}
	switch m.cfg.Guarantee {
	case ledger.BestEffort.String():
		s.IdempotencyKey = "" // a key would make the submit wait for the deduplication result
	case ledger.ExactlyOnce.String():
		s.Verify = json.RawMessage(`{"action":"check"}`)
	}
	return s
}

// submitUntilAcked submits a batch, trying the nodes in rotation until all its tasks are acknowledged. *at
// holds the index of the current node.
func (m *measurement) submitUntilAcked(ctx context.Context, at *int, b batch) {
	left := make([]int, len(b.specs)) // indexes not acknowledged yet
	for i := range left {
		left[i] = i
	}
	for len(left) > 0 && ctx.Err() == nil {
		specs := b.specs
		if len(left) < len(specs) {
			specs = make([]api.TaskSpec, len(left))
			for k, i := range left {
				specs[k] = b.specs[i]
			}
		}
		verdicts, err := call(ctx, func(ctx context.Context) ([]api.SubmitVerdict, error) {
			return m.nodes[*at%len(m.nodes)].Submit(ctx, specs)
		})
		if err != nil {
			m.failed.Add(1)
			*at++
			harness.Sleep(ctx, retryPause)
			continue
		}
		retry, acked := left[:0], make([]time.Duration, 0, len(left))
		for k, i := range left {
			if v := verdicts[k]; v.Error != nil {
				retry = append(retry, i)
				continue
			}
			m.acked.set(b.first + int64(i))
			acked = append(acked, b.due[i])
		}
		m.Submitted(acked)
		if left = retry; len(left) > 0 {
			m.failed.Add(1)
			harness.Sleep(ctx, retryPause)
		}
	}
}

// call runs one request with callTimeout.
func call[T any](ctx context.Context, do func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return do(ctx)
}
