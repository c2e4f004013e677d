package task

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/ledger/shard"
)

// toolWait is a task on shard 1 without retries, whose attempt has requested a tool call.
type toolWait struct {
	*lossRun
	caller, request shard.TaskID
}

func newToolWait(t *testing.T, requestShard uint32, guarantee shard.Guarantee) *toolWait {
	w := &toolWait{lossRun: newLossRun(t, 1)}
	w.caller = w.declare("support", func(d *Declare) {
		d.ID = shard.NewTaskID(1, w.now, 1)
		d.Spec.Retry.MaxRetries = 0
		d.Spec.Guarantee = guarantee
		d.Terms.Verifier = "ann"
	})
	if guarantee == shard.ExactlyOnce {
		w.lease(w.caller)
	}
	w.request = w.newRequest(requestShard)
	return w
}

func (w *toolWait) newRequest(on uint32) shard.TaskID {
	id := w.declare("refund", func(d *Declare) {
		d.ID = shard.NewTaskID(on, w.now, w.r.Uint64())
		d.Agent = "w"
		d.Terms = Terms{Self: true, Approvers: 2, ToolCall: ToolCallOfTask}
		d.Spec.Provenance = (&shard.Provenance{Ancestors: []shard.TaskID{w.caller}, CreatedIn: w.caller}).Encode()
	})
	w.apply(1, &NoteToolRequest{ID: w.caller, Request: id})
	return id
}

func (w *toolWait) failure() *EndAttempt {
	caller := w.task(w.caller)
	epoch := caller.Epoch
	if caller.State == shard.StateReady {
		epoch++
	}
	return &EndAttempt{Observed: ObservedFailure, Fail: Fail{ID: w.caller, Agent: "w", Epoch: epoch, Retryable: true}}
}

func (w *toolWait) approve(people ...string) {
	for _, by := range people {
		w.must(w.request.Shard(), &Decide{ID: w.request, By: by})
	}
}

func (w *toolWait) expect(state shard.State, attempts uint32) {
	w.t.Helper()
	w.settle()
	if got := w.task(w.caller); got.State != state || got.Attempts != attempts {
		w.t.Fatalf("the caller is %s after %d attempts, want %s after %d", got.State, got.Attempts, state, attempts)
	}
}

func TestToolWaitEndsWithAnyDecision(t *testing.T) {
	decisions := map[string]func(*toolWait){
		"approved":  func(w *toolWait) { w.approve("sam") },
		"rejected":  func(w *toolWait) { w.must(w.request.Shard(), &Decide{ID: w.request, By: "sam", Reject: true}) },
		"cancelled": func(w *toolWait) { w.must(w.request.Shard(), &Cancel{ID: w.request}) },
	}
	for name, decide := range decisions {
		for on := uint32(1); on <= 2; on++ {
			t.Run(fmt.Sprint(name, " on shard ", on), func(t *testing.T) {
				w := newToolWait(t, on, shard.AtLeastOnce)
				w.newRequest(3)
				w.restart(1)
				failure := w.failure()
				w.must(1, failure)
				w.must(1, failure) // its response was lost
				w.settle()
				w.approve("kim")
				w.now += 90 * 24 * 3600_000
				w.apply(1, &Due{ID: w.caller})
				w.lose(w.copyAll())
				w.expect(shard.StateSubmitted, 0)
				decide(w)
				w.expect(shard.StateReady, 0)
				w.must(1, w.failure())
				w.expect(shard.StateFailed, 1)

				early := newToolWait(t, on, shard.AtLeastOnce)
				early.approve("kim")
				decide(early)
				early.must(1, early.failure())
				early.expect(shard.StateReady, 0)
			})
		}
	}
}

func TestToolWaitEndsIfARestoreLosesTheRequest(t *testing.T) {
	w := newToolWait(t, 2, shard.AtLeastOnce)
	before := map[uint32]shardCopy{3: w.checkpoint(3)}
	w.newRequest(3)
	w.must(1, w.failure())
	w.expect(shard.StateSubmitted, 0)
	w.lose(before)
	w.expect(shard.StateReady, 0)
}

func TestToolRequestsExcuseNoOtherEnding(t *testing.T) {
	w := newToolWait(t, 2, shard.AtLeastOnce)
	permanent := w.failure()
	permanent.Retryable = false
	w.must(1, permanent)
	w.expect(shard.StateFailed, 1)

	w = newToolWait(t, 2, shard.AtLeastOnce)
	release := w.failure()
	release.Observed = ObservedRelease
	w.must(1, release)
	w.expect(shard.StateReady, 0)
	w.must(1, w.failure())
	w.expect(shard.StateFailed, 1)

	w = newToolWait(t, 2, shard.BestEffort)
	w.must(1, w.failure())
	w.expect(shard.StateFailed, 1)
}

func TestEffectWaitsForAToolOnlyIfItDidNotHappen(t *testing.T) {
	w := newToolWait(t, 2, shard.ExactlyOnce)
	w.must(1, w.failure())
	w.expect(shard.StateUnknown, 0)
	w.must(1, &Resolve{ID: w.caller, By: "ann", As: ResolveNotDone, Evidence: "the statement"})
	w.expect(shard.StateSubmitted, 0)
	w.approve("kim", "sam")
	w.expect(shard.StateReady, 0)
}

func TestToolRequestsAreLimited(t *testing.T) {
	w := newToolWait(t, 2, shard.AtLeastOnce)
	for range MaxToolRequests {
		w.newRequest(3)
	}
	if got := len(w.task(w.caller).Txn.ToolRequests); got != MaxToolRequests {
		t.Errorf("got %d requests, want %d", got, MaxToolRequests)
	}
}
