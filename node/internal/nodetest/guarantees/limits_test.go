package guarantees_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/node/internal/work/agents"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// A value at each limit is accepted. A value over it is rejected with its error code and changes
// nothing.
func TestLimits(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Config: func(cfg *node.Config) { cfg.MaxPayloadBytes = 1024 }}, func(t *testing.T, c *nodetest.Cluster) {
		n, ctx := c.Nodes[0], t.Context()
		n.MustRegister("a", "x:y")
		submit := func(change func(*api.TaskSpec)) error {
			s := api.TaskSpec{Action: "x", Target: "y"}
			change(&s)
			vs, err := n.Submit(ctx, []api.TaskSpec{s}, "test")
			if err == nil && vs[0].Error != nil {
				err = vs[0].Error
			}
			return err
		}
		quoted := func(bytes int) []byte { return []byte(`"` + strings.Repeat("a", bytes-2) + `"`) }
		settle := func(s api.Settlement) error {
			vs, err := n.Settle(ctx, "a", []api.Settlement{s})
			if err == nil && vs[0].Error != nil {
				err = vs[0].Error
			}
			return err
		}
		id := n.MustSubmit(api.TaskSpec{Action: "x", Target: "y"})
		l := n.MustLease("a")
		manifest := func(caps, pad int) error {
			m := api.Manifest{AgentID: "m", Description: strings.Repeat("d", pad)}
			for i := range caps {
				m.Capabilities = append(m.Capabilities, api.Capability{Action: "a", Target: fmt.Sprint(i)})
			}
			_, err := n.Register(ctx, m)
			return err
		}
		take := func(limit int, wait float64) error {
			_, err := n.Lease(ctx, api.LeaseRequest{AgentID: "nobody", Max: limit, WaitSeconds: wait})
			if nodetest.Code(err) == "agent_not_registered" { // validation passed
				return nil
			}
			return err
		}
		cases := []limitCase{
			{"input", "payload_too_large", submit(func(s *api.TaskSpec) { s.Input = quoted(1024) }), submit(func(s *api.TaskSpec) { s.Input = quoted(1025) })},
			{"context", "payload_too_large", submit(func(s *api.TaskSpec) { s.Context = quoted(1024) }), submit(func(s *api.TaskSpec) { s.Context = quoted(1025) })},
			{"target", "invalid_task", submit(func(s *api.TaskSpec) { s.Target = strings.Repeat("t", spec.MaxNameBytes) }), submit(func(s *api.TaskSpec) { s.Target = strings.Repeat("t", spec.MaxNameBytes+1) })},
			{"key", "invalid_task", submit(func(s *api.TaskSpec) { s.IdempotencyKey = strings.Repeat("k", spec.MaxKeyBytes) }), submit(func(s *api.TaskSpec) { s.IdempotencyKey = strings.Repeat("k", spec.MaxKeyBytes+1) })},
			{"description", "invalid_task", submit(func(s *api.TaskSpec) { s.Description = strings.Repeat("d", spec.MaxDescriptionBytes) }), submit(func(s *api.TaskSpec) { s.Description = strings.Repeat("d", spec.MaxDescriptionBytes+1) })},
			{"lease", "invalid_task", submit(func(s *api.TaskSpec) { s.LeaseSeconds = spec.MaxLease.Seconds() }), submit(func(s *api.TaskSpec) { s.LeaseSeconds = spec.MaxLease.Seconds() + 1 })},
			{"short lease", "invalid_task", submit(func(s *api.TaskSpec) { s.LeaseSeconds = spec.MinLease.Seconds() }), submit(func(s *api.TaskSpec) { s.LeaseSeconds = spec.MinLease.Seconds() / 2 })},
			{"retries", "invalid_task", submit(withRetries(spec.MaxRetries)), submit(withRetries(spec.MaxRetries + 1))},
			{"batch", "batch_too_large", submitBatch(n, t, tasks.MaxSubmit), submitBatch(n, t, tasks.MaxSubmit+1)},
			{"result", "payload_too_large", nil, settle(api.Settlement{TaskID: id, Epoch: l.Epoch, Verdict: "complete", Result: quoted(1025)})},
			{"progress", "payload_too_large", reportProgress(n, t, l, quoted(agents.MaxProgressBytes)), reportProgress(n, t, l, quoted(agents.MaxProgressBytes+1))},
			{"capabilities", "invalid_manifest", manifest(directory.MaxCapabilities, 0), manifest(directory.MaxCapabilities+1, 0)},
			{"manifest", "invalid_manifest", manifest(1, directory.MaxManifestBytes/2), manifest(1, directory.MaxManifestBytes)},
			{"max", "bad_max", take(lease.MaxLeases, 0), take(lease.MaxLeases+1, 0)},
			{"wait", "bad_wait", take(1, lease.MaxWait.Seconds()), take(1, lease.MaxWait.Seconds()+1)},
			{"page", "bad_limit", listTasks(n, t, api.MaxPage), listTasks(n, t, api.MaxPage+1)},
			{"verdict", "unknown_verdict", nil, settle(api.Settlement{TaskID: id, Epoch: l.Epoch, Verdict: "maybe"})},
			{"epoch missing", "epoch_missing", nil, settle(api.Settlement{TaskID: id, Verdict: "complete"})},
			{"shard", "task_not_found", nil, settle(api.Settlement{TaskID: "t00fg38g62m3emkucm877eppi58", Epoch: 1, Verdict: "complete"})},
			{"exactly once without verify or rollback", "verify_or_rollback_missing", nil, submit(func(s *api.TaskSpec) { s.Guarantee, s.IdempotencyKey = "atp-3", "eo1" })},
			{"after nothing there", "dependency_missing", nil, submit(func(s *api.TaskSpec) { s.After = []string{ledger.NewTaskID(1, 1, 1).String()} })},
			{"past deadline", "invalid_task", nil, submit(func(s *api.TaskSpec) { past := time.Now().Add(-time.Second); s.Deadline = &past })},
		}
		for _, x := range cases {
			x.check(t)
		}
		if err := settle(api.Settlement{TaskID: id, Epoch: l.Epoch, Verdict: "complete", Result: quoted(1024)}); err != nil {
			t.Errorf("a refused settlement changed something: %v", err)
		}
	})
}

// limitCase holds the errors for a value at a limit and a value over it.
type limitCase struct {
	name, code string
	at, over   error
}

func (x *limitCase) check(t *testing.T) {
	t.Helper()
	if x.at != nil {
		t.Errorf("%s: at the limit: %v", x.name, x.at)
	}
	if nodetest.Code(x.over) != x.code {
		t.Errorf("%s: over the limit: %v, want %s", x.name, x.over, x.code)
	}
	var e *api.Error
	if errors.As(x.over, &e) && (e.Layer < 1 || e.Layer > 7 || e.Retry == "" || e.Status < 400) {
		t.Errorf("%s: %+v has no layer, retry or status", x.name, e)
	}
}

func withRetries(n int) func(*api.TaskSpec) {
	return func(s *api.TaskSpec) { s.RetryPolicy = &api.RetryPolicy{MaxRetries: &n} }
}

func submitBatch(n *nodetest.Node, t *testing.T, count int) error {
	specs := make([]api.TaskSpec, count)
	for i := range specs {
		specs[i] = api.TaskSpec{Action: "other", Target: "y"}
	}
	_, err := n.Submit(t.Context(), specs, "test")
	return err
}

func reportProgress(n *nodetest.Node, t *testing.T, l api.Lease, b []byte) error {
	_, err := n.Progress(t.Context(), l.TaskID, api.Claim{AgentID: "a", Epoch: l.Epoch, Progress: b})
	return err
}

func listTasks(n *nodetest.Node, t *testing.T, limit int) error {
	_, err := n.Tasks(t.Context(), api.TaskFilter{Limit: limit})
	return err
}
