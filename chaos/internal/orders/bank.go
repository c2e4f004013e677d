package orders

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

const bankLatency = 200 * time.Millisecond // each way

// bank is the target of the effects. It deduplicates nothing, and no restore changes it.
type bank struct {
	report func(rule, format string, args ...any)
	checks *tally.Tally

	mu       sync.Mutex          // guards the fields below
	receipts map[string][]string // by order; a receipt is the effect's key
	refunded map[string]bool     // by receipt
}

func (b *bank) pay(ctx context.Context, o order) (receipt string, err error) {
	if !sleep(ctx, bankLatency) {
		return "", client.NotDone(ctx.Err())
	}
	defer sleep(ctx, bankLatency)
	attempt := durable.Current(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.checks.Checked("effect")
	if b.paidLocked(o.Key) || b.refunded[attempt.Key] {
		b.report("effect", "%v is paid by %s with the key %s, after %v", o, attempt.ID, attempt.Key, b.receipts[o.Key])
	}
	b.receipts[o.Key] = append(b.receipts[o.Key], attempt.Key)
	return attempt.Key, nil
}

func (b *bank) verify(ctx context.Context, o order) (receipt string, happened bool, err error) {
	receipt = durable.Current(ctx).Key
	b.mu.Lock()
	defer b.mu.Unlock()
	return receipt, slices.Contains(b.receipts[o.Key], receipt), nil
}

// refund undoes the payment that its step has saved. A cancellation can precede the save.
func (b *bank) refund(ctx context.Context, o order) (any, error) {
	var step struct{ Result string }
	if err := json.Unmarshal(durable.Current(ctx).Context, &step); err != nil {
		return nil, client.Permanent(err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, receipt := range b.receipts[o.Key] {
		if step.Result == "" || step.Result == receipt {
			b.refunded[receipt] = true
		}
	}
	return nil, nil
}

// paid reports whether an order has a payment that was not refunded.
func (b *bank) paid(key string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.paidLocked(key)
}

func (b *bank) paidLocked(key string) bool {
	return slices.ContainsFunc(b.receipts[key], func(receipt string) bool { return !b.refunded[receipt] })
}
