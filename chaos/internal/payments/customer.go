package payments

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/caller"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/node/api"
)

const (
	payAction      = "pay"
	verifyAction   = "trace"
	rollbackAction = "refund"
	target         = "counter"

	shortLease = 3 * time.Second
	// longLease outlasts a node's restart, and the time after which a leader asks whether a grant has arrived.
	longLease = 12 * time.Second
	hookLease = 2 * time.Second
	retries   = 1000 // faults use up attempts
)

// payment describes one task.
type payment struct {
	key            string
	lease          time.Duration
	attemptTimeout time.Duration // 0: none
	declared       bool          // its customer performs it, instead of a worker
	undoable       bool          // it has a rollback hook instead of a verifier
	cancelled      bool
}

func (l *Load) newPayment(key string) payment {
	p := payment{key: key, lease: shortLease, declared: l.OneIn(2), undoable: l.OneIn(4)}
	switch l.Draw(7) {
	case 0, 1, 2:
		p.lease = longLease
		p.declared = false
		p.cancelled = l.OneIn(3)
	case 3:
		p.cancelled = true
	case 4:
		p.attemptTimeout = time.Second + l.UpTo(shortLease)
	}
	return p
}

func (p payment) endsEarly() bool { return p.cancelled || p.attemptTimeout > 0 }

func (p payment) spec() api.TaskSpec {
	spec := api.TaskSpec{Action: payAction, Target: target, Guarantee: "exactly_once", IdempotencyKey: p.key, Input: fmt.Append(nil, p.endsEarly()),
		LeaseSeconds: p.lease.Seconds(), AttemptTimeoutSeconds: p.attemptTimeout.Seconds(),
		RetryPolicy: &api.RetryPolicy{MaxRetries: new(retries), Backoff: "fixed", InitialDelaySeconds: 0.05}}
	if p.undoable {
		spec.Rollback = hook(rollbackAction)
	} else {
		spec.Verify = hook(verifyAction)
	}
	return spec
}

func hook(action string) json.RawMessage {
	return fmt.Appendf(nil, `{"action":%q,"lease_seconds":%g,"max_retries":%d}`, action, hookLease.Seconds(), retries)
}

// buy creates a payment's task, and records its end.
func (l *Load) buy(ctx context.Context, p payment) {
	var helpers sync.WaitGroup
	defer helpers.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var id string
	if p.declared {
		declared := make(chan string, 1)
		helpers.Go(func() { l.declareUntilDone(ctx, p, declared) })
		select {
		case id = <-declared:
		case <-ctx.Done():
		}
	} else {
		id = l.Submit(ctx, p.spec())
	}
	if p.cancelled {
		helpers.Go(func() { l.cancelSoon(ctx, p, id) })
	}
	if task := l.AwaitEnd(ctx, id); task != nil {
		l.history.Record(promise.Event{Kind: promise.End, Key: p.key, TaskID: id, State: task.State})
	}
}

func (l *Load) cancelSoon(ctx context.Context, p payment, id string) {
	if caller.Sleep(ctx, l.UpTo(p.lease)) {
		l.history.Record(promise.Event{Kind: promise.Cancel, Key: p.key, TaskID: id})
		select {
		case l.cancelling <- struct{}{}:
		default:
		}
		l.Post(ctx, "/v1/tasks/"+id+"/cancel", struct{}{})
	}
}

// declareUntilDone performs a declared payment, with a new process for each attempt, as under a supervisor. It offers
// the task's ID to the channel declared.
func (l *Load) declareUntilDone(ctx context.Context, p payment, declared chan<- string) {
	for attempt := 1; ctx.Err() == nil; caller.Sleep(ctx, 2*caller.RetryPause) {
		request := &api.ActionRequest{TaskSpec: p.spec(), AgentID: "customer-" + p.key, InstanceID: fmt.Sprint(attempt)}
		granted := l.declare(ctx, request)
		if granted.TaskID != "" {
			select {
			case declared <- granted.TaskID:
			default:
			}
		}
		if granted.Kind == promise.Go {
			h := &holder{load: l, grant: granted, until: granted.Until, lease: p.lease, declared: true, endsEarly: p.endsEarly()}
			h.repeat = func(ctx context.Context) promise.Event { return l.declare(ctx, request) }
			h.run(ctx, attempt)
			attempt++
		}
	}
}

// declare sends a declaration, and returns the recorded "go". After another decision, the result has at most a task ID.
func (l *Load) declare(ctx context.Context, request *api.ActionRequest) promise.Event {
	var response struct {
		Actions []struct {
			terms
			Decision string `json:"decision"`
		} `json:"actions"`
	}
	sent := time.Now()
	if err := l.Call(ctx, http.MethodPost, "/v1/actions", []*api.ActionRequest{request}, &response); err != nil || len(response.Actions) != 1 {
		return promise.Event{}
	}
	verdict := response.Actions[0]
	if verdict.Decision != api.DecisionGo {
		return promise.Event{TaskID: verdict.TaskID}
	}
	return l.recordPromise(promise.Go, request.AgentID, sent, verdict.terms)
}
