package link

import (
	"time"

	"github.com/quorate/quorate/node/api"
)

// On a thin link, a large message delays all others, and an error wastes it. A direction therefore sizes its messages so
// that each takes about a second.
const (
	minBudget    = 4 << 10
	firstBudget  = 32 << 10
	targetTime   = time.Second
	itemOverhead = 250 // bytes of an item without its payload
)

// budget is the size of a direction's next message, in bytes.
type budget int

// fitting returns how many of the first items fit in one message, and their size. At least one fits.
func fitting[T any](b budget, items []T, sizeOf func(T) int) (count, size int) {
	for _, item := range items {
		next := size + itemOverhead + sizeOf(item)
		if count > 0 && next > int(b) {
			break
		}
		size = next
		count++
	}
	return count, size
}

// learn adjusts the budget after a message of the given size. The time of a small message is mostly latency.
func (b *budget) learn(size int, took time.Duration) {
	switch {
	case size < int(*b)/2:
	case took < targetTime:
		*b = min(2**b, api.LinkBatchBytes)
	case took > 3*targetTime:
		*b = max(*b/2, minBudget)
	}
}
