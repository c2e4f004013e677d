package nodetest

import (
	"context"
	"fmt"
	"time"

	"github.com/quorate/quorate/node/api"
)

// The methods in this file call one node directly, as the caller "test" where a
// name is needed. They fail the test on error and retry unknown outcomes.

// RetryUnknown repeats a request while its outcome is unknown, as clients do
// after a leader change.
func RetryUnknown(request func() error) error {
	for end := time.Now().Add(waitTimeout); ; time.Sleep(maxPollInterval) {
		if err := request(); Code(err) != "outcome_unknown" || time.Now().After(end) {
			return err
		}
	}
}

// Manifest describes an agent with capabilities of the form action:target. A
// maxTasks of 0 means no concurrency limit.
func Manifest(agent string, maxTasks int, capabilities ...string) api.Manifest {
	m := api.Manifest{AgentID: agent, MaxTasks: maxTasks}
	for _, s := range capabilities {
		action, target, err := api.SplitCapability(s)
		if err != nil {
			panic(err)
		}
		m.Capabilities = append(m.Capabilities, api.Capability{Action: action, Target: target})
	}
	return m
}

func (n *Node) must(request func(context.Context) error) {
	n.c.t.Helper()
	n.c.check(RetryUnknown(func() error { return request(n.c.t.Context()) }))
}

// MustRegister registers an agent with capabilities of the form action:target.
func (n *Node) MustRegister(agent string, capabilities ...string) {
	n.c.t.Helper()
	n.must(func(ctx context.Context) error {
		_, err := n.Register(ctx, Manifest(agent, 0, capabilities...))
		return err
	})
}

// MustSubmit submits a task and returns its ID. To make retries safe, it adds an
// idempotency key unless the task has a key or names a guarantee.
func (n *Node) MustSubmit(spec api.TaskSpec) string {
	n.c.t.Helper()
	return n.MustSubmitMany(1, spec)[0]
}

// MustSubmitMany is like [Node.MustSubmit] for count copies of a task.
func (n *Node) MustSubmitMany(count int, spec api.TaskSpec) (ids []string) {
	n.c.t.Helper()
	const batchSize = 100
	for len(ids) < count {
		specs := make([]api.TaskSpec, min(batchSize, count-len(ids)))
		for i := range specs {
			if specs[i] = spec; spec.IdempotencyKey == "" && spec.Guarantee == "" {
				specs[i].IdempotencyKey = fmt.Sprint("submitted-", n.c.keys.Add(1))
			}
		}
		var verdicts []api.SubmitVerdict
		n.must(func(ctx context.Context) (err error) {
			verdicts, err = n.Submit(ctx, specs, "test")
			for _, v := range verdicts {
				if v.Error != nil {
					return v.Error
				}
			}
			return err
		})
		for _, v := range verdicts {
			ids = append(ids, v.TaskID)
		}
	}
	return ids
}

// MustLease waits up to a minute for an agent's next task.
func (n *Node) MustLease(agent string) api.Lease {
	n.c.t.Helper()
	got, err := n.Lease(n.c.t.Context(), api.LeaseRequest{AgentID: agent, WaitSeconds: 60})
	if err != nil || len(got.Tasks) != 1 {
		n.c.t.Fatalf("lease for %s: %d tasks, %v", agent, len(got.Tasks), err)
	}
	return got.Tasks[0]
}

// MustSettle reports a verdict with the result "r" and the error text "why". A
// rejection is returned in the verdict.
func (n *Node) MustSettle(agent string, l api.Lease, verdict string) api.SettleVerdict {
	n.c.t.Helper()
	return n.settle(agent, api.Settlement{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: verdict, Result: []byte(`"r"`), Error: "why"})
}

// MustComplete completes a task with a JSON result. A rejection fails the test.
func (n *Node) MustComplete(agent string, l api.Lease, result string) api.SettleVerdict {
	n.c.t.Helper()
	v := n.settle(agent, api.Settlement{TaskID: l.TaskID, Epoch: l.Epoch, Verdict: api.VerdictComplete, Result: []byte(result)})
	if v.Error != nil {
		n.c.t.Fatal(v.Error)
	}
	return v
}

func (n *Node) settle(agent string, s api.Settlement) (v api.SettleVerdict) {
	n.c.t.Helper()
	n.must(func(ctx context.Context) error {
		verdicts, err := n.Settle(ctx, agent, []api.Settlement{s})
		if err != nil {
			return err
		}
		v = verdicts[0]
		return onlyUnknown(v.Error)
	})
	return v
}

func onlyUnknown(e *api.Error) error {
	if e != nil && e.Code == "outcome_unknown" {
		return e
	}
	return nil
}

// MustTask reads a task.
func (n *Node) MustTask(id string) (task api.Task) {
	n.c.t.Helper()
	n.must(func(ctx context.Context) (err error) {
		task, err = n.Task(ctx, id, 0)
		return err
	})
	return task
}

// MustDeclare declares an action. A refusal is returned in the verdict.
func (n *Node) MustDeclare(a api.ActionRequest) (v api.ActionVerdict) {
	n.c.t.Helper()
	n.must(func(ctx context.Context) error {
		verdicts, err := n.Declare(ctx, []api.ActionRequest{a}, "test")
		if err != nil {
			return err
		}
		v = verdicts[0]
		return onlyUnknown(v.Error)
	})
	return v
}

// ExpectDecision declares an action and requires the given decision.
func (n *Node) ExpectDecision(a api.ActionRequest, decision string) api.ActionVerdict {
	n.c.t.Helper()
	v := n.MustDeclare(a)
	if v.Decision != decision {
		n.c.t.Fatalf("decision %s (%v), want %s", v.Decision, v.Error, decision)
	}
	return v
}

// MustReserve requests one reservation. A rejection is returned in its Error field.
func (n *Node) MustReserve(r api.NewReservation, wait time.Duration) api.Reservation {
	n.c.t.Helper()
	out, err := n.Reserve(n.c.t.Context(), []api.NewReservation{r}, wait)
	n.c.check(err)
	return out[0]
}
