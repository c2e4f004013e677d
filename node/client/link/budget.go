package link

import (
	"sync"
	"time"

	"github.com/quorate/quorate/node/api"
)

// On a thin line, a large message delays all others, and an error wastes it. A link therefore sizes its messages so that
// each takes about a second.
const (
	minBudget      = 4 << 10
	firstBudget    = 8 << 10
	targetTime     = time.Second
	budgetLifetime = time.Minute // of a measurement
	itemOverhead   = 250         // bytes of an item without its payload
)

// budget is the size of the next message to or from the hub. Both directions and their polls share it.
type budget struct {
	mu         sync.Mutex // guards the other fields
	bytes      int
	measuredAt time.Time
}

func (b *budget) size() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.measuredAt) > budgetLifetime {
		return firstBudget
	}
	return b.bytes
}

// learn adjusts the budget after a message of the given size. The time of a small message says little about the line.
func (b *budget) learn(size int, took time.Duration) {
	next := b.size()
	switch {
	case size < next/2:
		return
	case took < targetTime:
		next = max(next, 2*size)
	case took > 2*targetTime:
		next = int(float64(size) * targetTime.Seconds() / took.Seconds())
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bytes = min(max(next, minBudget), api.LinkBatchBytes)
	b.measuredAt = time.Now()
}

// fitting returns how many of the first items fit in a message of limit bytes. At least one fits.
func fitting[T any](limit int, items []T, sizeOf func(T) int) (count int) {
	for _, item := range items {
		limit -= itemOverhead + sizeOf(item)
		if count > 0 && limit < 0 {
			break
		}
		count++
	}
	return count
}

// requestSize estimates the bytes of a request, as fitting does.
func requestSize(in *api.LinkExchange) int {
	size := itemOverhead * (len(in.Open) + len(in.Copy) + len(in.Carry) + len(in.Report))
	for i := range in.Copy {
		size += in.Copy[i].Size()
	}
	for i := range in.Carry {
		size += in.Carry[i].Size()
	}
	for i := range in.Report {
		size += in.Report[i].Size()
	}
	for i := range in.Upload {
		size += len(in.Upload[i].Text)
	}
	return size
}

// resultsSize returns the bytes of the payloads in a response.
func resultsSize(results []api.LinkResult) (size int) {
	for _, r := range results {
		size += len(r.Text) + copySize(r.Task)
		if r.Outcome != nil {
			size += r.Outcome.Size()
		}
	}
	return size
}

// leasesSize returns the bytes of the payloads in a poll's response.
func leasesSize(leases *api.LinkLeases) int {
	size := outcomesSize(leases.Carriers)
	for i := range leases.Tasks {
		size += copySize(&leases.Tasks[i])
	}
	return size
}

func outcomesSize(carriers []api.LeasedCarrier) (size int) {
	for i := range carriers {
		if o := carriers[i].Outcome; o != nil {
			size += o.Size()
		}
	}
	return size
}

func copySize(t *api.LinkTask) int {
	if t == nil || t.Copy == nil {
		return 0
	}
	return t.Copy.Size()
}
