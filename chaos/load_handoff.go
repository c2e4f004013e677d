package chaos

import (
	"context"
	"fmt"

	"github.com/quorate/quorate/node/api"
)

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
