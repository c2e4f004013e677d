package route

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// batchTest is a Batcher with a limit of 3 whose batches wait until the test responds.
type batchTest struct {
	*Batcher[int, int]
	sent    chan []int
	respond chan func(list []int) []int
}

func withBatcher(t *testing.T, test func(*testing.T, *batchTest)) {
	synctest.Test(t, func(t *testing.T) {
		n := &Router{Cfg: &Settings{Logger: slog.New(slog.DiscardHandler)}}
		n.Ctx, n.Stop = context.WithCancel(t.Context())
		defer n.TasksWG.Wait()
		defer n.Stop()
		b := &batchTest{sent: make(chan []int, 16), respond: make(chan func([]int) []int)}
		b.Batcher = NewBatcher(n, 3, func(ctx context.Context, _ uint32, list []int) []int {
			b.sent <- list
			select {
			case f := <-b.respond:
				return f(list)
			case <-ctx.Done():
				return nil
			}
		})
		test(t, b)
	})
}

// call starts a call and waits until it blocks.
func (b *batchTest) call(ctx context.Context, key uint32, list ...int) <-chan []int {
	result := make(chan []int, 1)
	go func() { result <- b.Do(ctx, key, list) }()
	synctest.Wait()
	return result
}

func negate(list []int) (out []int) {
	for _, x := range list {
		out = append(out, -x)
	}
	return out
}

func expect(t *testing.T, from <-chan []int, want ...int) {
	t.Helper()
	if got := <-from; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestBatcherCombinesCallsThatArriveDuringABatch(t *testing.T) {
	withBatcher(t, func(t *testing.T, b *batchTest) {
		ctx := t.Context()
		first, second, third, fourth := b.call(ctx, 1, 1), b.call(ctx, 1, 2, 3), b.call(ctx, 1, 4), b.call(ctx, 1, 5)
		for _, batch := range [][]int{{1}, {2, 3, 4}, {5}} {
			expect(t, b.sent, batch...)
			b.respond <- negate
		}
		expect(t, first, -1)
		expect(t, second, -2, -3)
		expect(t, third, -4)
		expect(t, fourth, -5)
	})
}

func TestFailedBatchAffectsOnlyItsCallers(t *testing.T) {
	for name, fail := range map[string]func([]int) []int{
		"lost":  func([]int) []int { return nil },
		"short": func(list []int) []int { return list[:1] },
		"panic": func([]int) []int { panic("test") },
	} {
		t.Run(name, func(t *testing.T) {
			withBatcher(t, func(t *testing.T, b *batchTest) {
				failed, later := b.call(t.Context(), 1, 1, 2), b.call(t.Context(), 1, 3)
				b.respond <- fail
				b.respond <- negate
				expect(t, failed)
				expect(t, later, -3)
			})
		})
	}
}

func TestCallerThatLeavesDoesNotAffectItsBatch(t *testing.T) {
	withBatcher(t, func(t *testing.T, b *batchTest) {
		ctx, cancel := context.WithCancel(t.Context())
		inFlight, queued, stays := b.call(ctx, 1, 1), b.call(ctx, 1, 2), b.call(t.Context(), 1, 3)
		cancel()
		expect(t, inFlight)
		expect(t, queued)
		b.respond <- negate
		b.respond <- negate
		expect(t, stays, -3)
		expect(t, b.sent, 1)
		expect(t, b.sent, 3)
	})
}

func TestSlowBatchTimesOutAndDelaysNoOtherKey(t *testing.T) {
	withBatcher(t, func(t *testing.T, b *batchTest) {
		began := time.Now()
		slow := b.call(t.Context(), 1, 1)
		time.Sleep(time.Second) // virtual time: the next calls start while the first batch is in flight
		queued, other := b.call(t.Context(), 1, 2), b.call(t.Context(), 2, 3)
		expect(t, b.sent, 1)
		expect(t, b.sent, 3)
		if time.Since(began) != time.Second {
			t.Errorf("the other key's batch was sent after %v", time.Since(began))
		}
		expect(t, slow)
		expect(t, queued)
		expect(t, other)
		if took := time.Since(began); took != time.Second+CallTimeout {
			t.Errorf("the calls returned after %v", took)
		}
	})
}
