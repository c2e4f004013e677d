package orders

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/client/durable"
)

// An errand is a task that causes one payment, a remittance, by another route than a step. It waits first, so that a
// backup often has the errand and lacks its remittance.

const (
	maxErrandInterval = 3 * time.Second
	errandDelay       = 8 * time.Second
	remitAction       = "remit"
	// inspectionInterval exceeds a lease, so a holder cannot act once two inspections have found its task unknown.
	inspectionInterval = lease + 2*time.Second
)

// route is the way in which an errand causes its remittance.
type route string

const (
	byHandler  route = "handler"  // a submission with creator_task_id
	byScript   route = "script"   // a submission whose creator comes from the context, as under "agent run"
	byAction   route = "action"   // a declared action; a tool call is stored as one without a verifier
	byWorkflow route = "workflow" // a submitted task, which then submits the remittance
	byMessage  route = "message"  // a message to a keyed workflow, whose run submits the remittance
)

// errand is the input of an errand and of the tasks that it causes.
type errand struct {
	Key      string `json:"key"`
	Route    route  `json:"route"`
	Verified bool   `json:"verified,omitempty"` // otherwise only a person can tell whether it was paid
}

func (e errand) spec(target string) api.TaskSpec {
	spec := specOf(target)
	spec.IdempotencyKey = e.Key + "." + target
	spec.Input, _ = json.Marshal(e) // cannot fail
	return spec
}

func (e errand) remittance() api.TaskSpec {
	spec := e.spec("bank")
	spec.Action = remitAction
	spec.Guarantee = "exactly_once"
	verify := api.Hook{Person: "*"}
	if e.Verified {
		verify = api.Hook{Action: "shop", Target: "find", Input: spec.Input, MaxRetries: new(retries)}
	}
	spec.Verify, _ = json.Marshal(verify) // cannot fail
	return spec
}

// errands has the handlers of the errands, and the books of their bank, which deduplicates nothing.
type errands struct {
	report     func(rule, format string, args ...any)
	checks     *tally.Tally
	admin      *client.Client
	stopWorker context.CancelFunc
	restoredAt time.Time // when the latest restore ended

	mu     sync.Mutex // guards the fields below
	placed []errand
	paid   map[string]bool // by the errand's key
}

func (e *errands) declare(app *durable.App) {
	durable.Task(app, "shop:errand", func(ctx context.Context, in errand) (any, error) {
		if !sleep(ctx, errandDelay) {
			return nil, ctx.Err()
		}
		return nil, e.cause(ctx, in)
	})
	durable.Task(app, "shop:forward", func(ctx context.Context, in errand) (any, error) {
		return nil, errOf(e.admin.Submit(ctx, in.remittance()))
	})
	durable.Keyed(app, "shop:counter", func(ctx context.Context, served int) (int, error) {
		in, err := durable.Signal[errand](ctx, chatSignal)
		if err != nil {
			return served, err
		}
		return served + 1, errOf(e.admin.Submit(ctx, in.remittance()))
	})
	durable.Task(app, "shop:find", func(_ context.Context, in errand) (bool, error) { return e.isPaid(in), nil })
}

// cause takes an errand's route. ctx names the errand as the creator.
func (e *errands) cause(ctx context.Context, in errand) error {
	spec := in.remittance()
	switch in.Route {
	case byHandler:
		spec.CreatorTaskID = durable.Current(ctx).ID
		return errOf(e.admin.Submit(api.WithCreator(ctx, ""), spec))
	case byWorkflow:
		return errOf(e.admin.Submit(ctx, in.spec("forward")))
	case byMessage:
		message := api.KeyedSend{Task: specOf("counter"), Key: "counter", Name: chatSignal, IdempotencyKey: in.Key, Value: spec.Input}
		return errOf(e.admin.SendKeyed(ctx, message))
	case byAction:
		_, err := e.admin.Action(ctx, api.ActionRequest{AgentID: "errands", TaskSpec: spec}, func(ctx context.Context, _ api.ActionVerdict) (any, error) {
			return nil, e.remit(ctx, in)
		})
		if errors.Is(err, client.ErrInDoubt) || codeOf(err) == "unknown_verify_first" {
			return client.Release(err, inspectionInterval)
		}
		return err
	}
	return errOf(e.admin.Submit(ctx, spec))
}

func (e *errands) remit(ctx context.Context, in errand) error {
	if !sleep(ctx, bankLatency) {
		return client.NotDone(ctx.Err())
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.checks.Checked("effect")
	if e.paid[in.Key] {
		e.report("effect", "%+v is paid twice", in)
	}
	e.paid[in.Key] = true
	return nil
}

func (e *errands) isPaid(in errand) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.paid[in.Key]
}

// startRemitter starts the worker for remittances, and the operator who resolves those without a verifier.
func (l *Load) startRemitter(ctx context.Context) {
	ctx, l.errands.stopWorker = context.WithCancel(ctx)
	manifest := api.Manifest{AgentID: "remitter", Capabilities: []api.Capability{{Action: remitAction, Target: "bank"}}}
	l.goWithClient(&l.workers, func(c *client.Client) {
		err := c.WorkWith(ctx, client.WorkConfig{Manifest: manifest, Concurrency: 4, Handler: func(ctx context.Context, t *client.Task) (any, error) {
			var in errand
			if err := json.Unmarshal(t.Input, &in); err != nil {
				return nil, client.NotDone(err)
			}
			return nil, l.errands.remit(ctx, in)
		}})
		if ctx.Err() == nil {
			l.cfg.Report("crash", "the worker for remittances exited: %v", err)
		}
	})
	l.workers.Go(func() {
		unknownAt := map[string]uint64{}
		for sleep(ctx, inspectionInterval) {
			l.errands.inspect(ctx, unknownAt)
		}
	})
}

// inspect acts as the operator who checks the bank's books. unknownAt has the epoch at which an earlier call found each
// task unknown. The next call repeats a request that has failed.
func (e *errands) inspect(ctx context.Context, unknownAt map[string]uint64) {
	page, _ := e.admin.Tasks(ctx, api.TaskFilter{Action: remitAction, States: []string{"unknown", "ready"}})
	for _, t := range page.Tasks {
		var in errand
		switch err := json.Unmarshal(t.Input, &in); {
		case err != nil:
			e.report("operation", "the input of %s: %v", t.TaskID, err)
		case t.State == "ready" && in.Route == byAction:
			e.cancelIfOrphaned(ctx, &t)
		case t.State == "ready" || in.Verified:
		case unknownAt[t.TaskID] != t.Epoch:
			unknownAt[t.TaskID] = t.Epoch
		default:
			resolution := api.Resolution{As: "not-done", Evidence: "the bank's books", Epoch: t.Epoch}
			if e.isPaid(in) {
				resolution.As = "completed"
			}
			_, _ = e.admin.Resolve(ctx, t.TaskID, resolution)
		}
	}
}

// cancelIfOrphaned cancels an action that nobody will declare again, because a survivor lacked its errand. An errand
// with a verifier is submitted again.
func (e *errands) cancelIfOrphaned(ctx context.Context, action *api.Task) {
	if action.VerifyTaskID != "" {
		return
	}
	_, err := e.admin.Task(ctx, action.Provenance.Ancestors[0], 0)
	if failure, ok := errors.AsType[*api.Error](err); ok && failure.Code == "task_not_found" {
		_, _ = e.admin.Cancel(ctx, action.TaskID, "its errand is lost")
	}
}

// placeErrand submits an errand, once the cluster has keyed workflows.
func (l *Load) placeErrand(ctx context.Context, c *client.Client, rng *rand.Rand) error {
	if !l.mistakes.adopted.Load() {
		return nil
	}
	e := l.errands
	e.mu.Lock()
	in := errand{Key: fmt.Sprint("errand-", len(e.placed)), Verified: rng.IntN(2) == 0}
	in.Route = pick(rng, byHandler, byScript, byAction, byWorkflow, byMessage)
	e.placed = append(e.placed, in)
	e.mu.Unlock()
	return errOf(c.Submit(ctx, in.spec("errand")))
}

// resubmit acts as the client who submits its errands again after a restore. Only a verifier makes that safe.
// The customers must have stopped.
func (e *errands) resubmit(ctx context.Context) error {
	e.restoredAt = time.Now()
	for _, in := range e.placed {
		if !in.Verified {
			continue
		}
		if _, err := e.admin.Submit(ctx, in.spec("errand")); err != nil {
			return err
		}
	}
	return nil
}

// judge returns the rule that the final state of a finished errand breaks, if any.
func (e *errands) judge(t *api.Task) (rule, detail string) {
	var in errand
	e.checks.Checked("completion")
	if err := json.Unmarshal(t.Input, &in); err != nil || t.State != "completed" {
		return "completion", "an errand did not complete"
	}
	// Shards that are restored from different moments can keep an errand's completion and lose its submission.
	if !e.isPaid(in) && t.CompletedAt.After(e.restoredAt) {
		return "effect", "a completed errand is not paid"
	}
	return "", ""
}
