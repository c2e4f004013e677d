package console

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/health"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

func TestEffectInDoubtShowsKeyAndVerifier(t *testing.T) {
	payment := api.Task{TaskID: id, State: "unknown", CreatedAt: time.Now(), UpdatedAt: time.Now()}
	payment.IdempotencyKey = "charge-1042"
	payment.CreatedByStep = true
	payment.VerifyTaskID = "verifier"
	for want, verifier := range map[string]api.Task{
		"Its verifier is pending<": {State: "running"},
		"waits for an agent":       {State: "ready"},
		"retrying after an error":  {State: "submitted", LastError: "the bank is down"},
		"A person must verify":     {State: "failed", CompletedAt: new(time.Now())},
	} {
		table := (&fake{state: "unknown"}).table()
		tasks.GetOp.Override(table, func(_ context.Context, q ops.Wait) (api.Task, error) {
			return map[string]api.Task{id: payment, "verifier": verifier}[q.ID], nil
		})
		tasks.ListOp.Override(table, func(_ context.Context, q api.TaskFilter) (page api.TaskPage, _ error) {
			if len(q.States) == 1 && q.States[0] == "unknown" {
				page.Tasks = []api.Task{payment}
			}
			return page, nil
		})
		h := New(table, Config{Logger: slog.New(slog.DiscardHandler)})
		for _, path := range []string{Prefix, Prefix + "tasks/" + id} {
			if page := ask(h, "GET", path, nil).Body.String(); !strings.Contains(page, want) || !strings.Contains(page, "charge-1042") {
				t.Errorf("%s with a %s verifier lacks the key or %q", path, verifier.State, want)
			}
		}
	}
	payment.IdempotencyKey = tasks.DefaultKeyPrefix + strings.Repeat("0f", 16)
	if key := chosenKey(payment); key != "" {
		t.Errorf("the generated key %q is shown", key)
	}
}

func TestStoppedNodeIsOneWarning(t *testing.T) {
	for name, c := range map[string]struct {
		lagging, placement string
		want               int
	}{
		"only the stopped node": {"n3", "warn", 1},
		"a running node lags":   {"n2", "warn", 2},
		"a check fails":         {"n3", "fail", 2},
	} {
		var f frame
		f.Cluster.Nodes = []api.NodeStatus{{NodeID: "n1"}, {NodeID: "n2"}, {NodeID: "n3", State: "unreachable"}}
		f.Cluster.Shards = []api.ShardStatus{{Lagging: []string{c.lagging}}}
		f.Cluster.Replication = &api.ReplicationStatus{Factor: 3}
		f.Doctor.Checks = []api.DoctorCheck{{Name: api.CheckPeers, Status: "warn"}, {Name: "consensus", Status: "warn"},
			{Name: "placement", Status: c.placement}, {Name: "tolerance", Status: "warn"}}
		f.sum()
		if f.Needs.Count != c.want {
			t.Errorf("%s: the items are %+v, want %d", name, f.Needs.Checks, c.want)
		}
	}
}

func TestFailingVerifierIsOneItem(t *testing.T) {
	verifier := api.Task{TaskID: "t000g38l5a55j6erppt3te011k5", State: "submitted", LastError: "the bank is down", TaskSpec: api.TaskSpec{Action: "pay.verify", Target: "bank"}}
	for retrying, want := range map[int]int{1: 1, 2: 2} { // the second retrying task verifies no listed effect
		table := (&fake{state: "unknown"}).table()
		tasks.GetOp.Override(table, func(context.Context, ops.Wait) (api.Task, error) { return verifier, nil })
		tasks.ListOp.Override(table, func(_ context.Context, q api.TaskFilter) (page api.TaskPage, _ error) {
			if len(q.States) == 1 && q.States[0] == "unknown" {
				page.Tasks = []api.Task{{TaskID: id, State: "unknown", TaskTxn: api.TaskTxn{VerifyTaskID: verifier.TaskID}}}
			}
			return page, nil
		})
		tasks.CountOp.Override(table, func(context.Context, api.TaskCountRequest) (api.TaskCount, error) {
			group := api.TaskGroup{Action: "pay.verify", Target: "bank", Cause: verifier.LastError, Count: retrying, TaskID: verifier.TaskID}
			return api.TaskCount{Count: retrying, Exact: true, Groups: []api.TaskGroup{group}}, nil
		})
		health.ClusterOp.Override(table, func(context.Context, ops.None) (api.Cluster, error) { return api.Cluster{}, nil })
		health.DoctorOp.Override(table, func(context.Context, ops.None) (api.Doctor, error) {
			return api.Doctor{Checks: []api.DoctorCheck{{Layer: 1, Name: "attempts", Status: "warn", Hint: "see an example: quorate task why " + verifier.TaskID}}}, nil
		})
		page := ask(New(table, Config{Logger: slog.New(slog.DiscardHandler)}), "GET", Prefix, nil).Body.String()
		if got := strings.Count(page, verifier.LastError); got != want || strings.Contains(page, "h-checks") || strings.Contains(page, "h-retrying") != (want > 1) {
			t.Errorf("with %d retrying tasks, the overview has the error %d times, want %d and no further section", retrying, got, want)
		}
	}
}
