//go:build integration

package clustertest_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// The ledger records the token's name, whatever a request claims. A submitter cannot approve their
// own task with another token.
func TestTokenNamesTheCaller(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		ann, _ := c.Nodes[1].ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleSubmitter}})
		annToo, _ := c.Nodes[2].ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleApprover}})
		bob, _ := c.Nodes[2].ClientAs(api.NewToken{Name: "bob", Roles: []string{api.RoleApprover}})
		v, err := ann.Submit(ctx, api.TaskSpec{Action: "deploy", Target: "web", Guarantee: "exactly_once", Verify: []byte(`{"action":"check","target":"web"}`)})
		if err != nil {
			t.Fatal(err)
		}
		for what, x := range map[string]struct {
			by   *client.Client
			want string
		}{"without the role": {ann, "role_missing"}, "by another token of hers": {annToo, "self_approval"}} {
			if _, err := x.by.Approve(ctx, v.TaskID, api.Judgement{By: "carl"}); nodetest.Code(err) != x.want {
				t.Errorf("approved %s: %v, want %s", what, err, x.want)
			}
		}
		task, err := bob.Approve(ctx, v.TaskID, api.Judgement{By: "carl"})
		if err != nil || task.SubmittedBy != "ann" || len(task.ApprovedBy) != 1 || task.ApprovedBy[0].By != "bob" {
			t.Errorf("%+v, %v", task, err)
		}
	})
}

// Revoking a token closes its sessions on every node.
func TestRevokedTokenEndsAtOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		worker, token := c.Nodes[1].ClientAs(api.NewToken{Name: "builders", Roles: []string{api.RoleAgent}, Agents: []string{"builder-*"}})
		if _, err := worker.Register(ctx, nodetest.Manifest("tester-1", 1, "do:it")); nodetest.Code(err) != "agent_not_yours" {
			t.Errorf("another agent: %v", err)
		}
		ended := make(chan error, 1)
		go func() {
			ended <- worker.WorkWith(ctx, client.WorkConfig{Manifest: nodetest.Manifest("builder-1", 1, "do:it"), Handler: func(context.Context, *client.Task) (any, error) { return "done", nil }})
		}()
		v, err := c.Admin.Submit(ctx, api.TaskSpec{Action: "do", Target: "it"})
		if err != nil {
			t.Fatal(err)
		}
		if task, err := c.Admin.Wait(ctx, v.TaskID); err != nil || task.State != "completed" {
			t.Fatal(task.State, err)
		}
		list, err := c.Admin.Tokens(ctx)
		list.Tokens = slices.DeleteFunc(list.Tokens, func(x api.Token) bool { return x.Name == "admin" })
		if err != nil || len(list.Tokens) != 1 || list.Tokens[0].LastUsed == nil || list.Tokens[0].Token != "" {
			t.Errorf("%+v, %v", list, err)
		}
		if err := c.Admin.RevokeToken(ctx, token.ID); err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-ended:
			if nodetest.Code(err) != "token_refused" {
				t.Error(err)
			}
		case <-time.After(3 * time.Minute):
			t.Error("the worker did not stop")
		}
		if err := c.Admin.RevokeToken(ctx, token.ID); nodetest.Code(err) != "token_not_found" {
			t.Error(err)
		}
	})
}

// A fleet's token cannot access other fleets.
func TestTokenOfOneFleet(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		prod, _ := c.Nodes[0].ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleSubmitter, api.RoleAuditor}, FleetID: "prod"})
		mine, err := prod.Submit(ctx, api.TaskSpec{Action: "do", Target: "it", SessionID: "s"})
		if err != nil {
			t.Fatal(err)
		}
		theirs, err := c.Admin.Submit(ctx, api.TaskSpec{Action: "do", Target: "it", FleetID: "lab", SessionID: "s"})
		if err != nil {
			t.Fatal(err)
		}
		if task, err := prod.Task(ctx, mine.TaskID, 0); err != nil || task.FleetID != "prod" {
			t.Errorf("%+v, %v", task, err)
		}
		page, err := prod.Tasks(ctx, api.TaskFilter{})
		if err != nil || len(page.Tasks) != 1 {
			t.Errorf("%d tasks, %v", len(page.Tasks), err)
		}
		if _, err := c.Admin.Register(ctx, api.Manifest{AgentID: "beats", Capabilities: []api.Capability{{Action: "a", Target: "b"}}}); err != nil {
			t.Fatal(err)
		}
		if ack, err := c.Admin.Heartbeats(ctx, []api.AgentHeartbeat{{AgentID: "beats", Load: 0.5}, {AgentID: "nobody"}}); err != nil || len(ack.Refused) != 1 || ack.Refused[0].AgentID != "nobody" || ack.IntervalSeconds == 0 {
			t.Errorf("heartbeats of two: %+v, %v", ack, err)
		}
		if _, err := c.Admin.SetReservationRule(ctx, api.ReservationRule{FleetID: "*", Across: true}); err != nil {
			t.Fatal(err)
		}
		var held [2]api.Reservation
		for i, fleet := range []string{"lab", "prod"} { // the fleets conflict in a shared repository
			if held[i], err = c.Admin.Reserve(ctx, api.NewReservation{AgentID: "a" + fleet, FleetID: fleet, Repository: "shop", Paths: []string{"a.go"}, Reason: "of " + fleet}, 0); err != nil {
				t.Fatal(err)
			}
		}
		if x := held[1]; x.State != api.ReservationWaiting || x.WaitsFor[0].AgentID != "alab" || !x.WaitsFor[0].OtherFleet {
			t.Errorf("the administrator sees %+v", x)
		}
		if x, err := prod.Reservation(ctx, held[1].ReservationID, 0); err != nil || len(x.WaitsFor) != 1 || x.WaitsFor[0].Reason != "" || x.WaitsFor[0].AgentID == "alab" || x.WaitsFor[0].EndsAt == nil {
			t.Errorf("one fleet sees another's details: %+v, %v", x.WaitsFor, err)
		}
		for what, x := range map[string]struct {
			do   func() error
			want string
		}{
			"read":        {func() error { _, err := prod.Task(ctx, theirs.TaskID, 0); return err }, "task_not_found"},
			"why":         {func() error { _, err := prod.Why(ctx, theirs.TaskID); return err }, "task_not_found"},
			"cancel":      {func() error { _, err := prod.Cancel(ctx, theirs.TaskID, ""); return err }, "task_not_found"},
			"list others": {func() error { _, err := prod.Tasks(ctx, api.TaskFilter{FleetID: "lab"}); return err }, "fleet_not_yours"},
			"submit": {func() error {
				_, err := prod.Submit(ctx, api.TaskSpec{Action: "do", Target: "it", FleetID: "lab"})
				return err
			}, "fleet_not_yours"},
			"another's session": {func() error { _, err := prod.CancelSession(ctx, "s", api.SessionCancel{FleetID: "lab"}); return err }, "fleet_not_yours"},
			"records":           {func() error { _, err := prod.Audit(ctx, api.AuditFilter{FleetID: "lab", Shard: -1}); return err }, "fleet_not_yours"},
		} {
			if err := x.do(); nodetest.Code(err) != x.want {
				t.Errorf("%s: %v, want %s", what, err, x.want)
			}
		}
	})
}

// Wrong tokens from one address are rate limited, but a valid token still works.
func TestWrongTokens(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 2, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		good, made := c.Nodes[0].ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleViewer}, TTLSeconds: 3600})
		seen := map[string]int{}
		for range 100 {
			_, err := c.Nodes[0].ClientWith(made.Token[:20]).Cluster(t.Context())
			seen[nodetest.Code(err)]++
			if seen["too_many_wrong_tokens"] > 0 {
				break
			}
		}
		if seen["token_refused"] == 0 {
			t.Errorf("%v", seen)
		}
		if _, err := good.Cluster(t.Context()); err != nil {
			t.Error(err)
		}
		if _, err := c.Nodes[0].ClientWith(" " + made.Token[:30] + "\n  " + made.Token[30:] + "\r\n").Cluster(t.Context()); err != nil {
			t.Errorf("token with line breaks: %v", err)
		}
	})
}

// A request that revokes its own token, as an enrolling node's does, is canceled while the
// revocation commits. It must still report success.
func TestRevocationOutlivesItsRequest(t *testing.T) {
	const latency = 20 * time.Millisecond
	nodetest.Run(t, nodetest.Options{Secure: true, Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		leader := c.Leader(0)
		_, token := leader.ClientAs(api.NewToken{Name: "ann", Roles: []string{api.RoleAdmin}})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		time.AfterFunc(3*latency, cancel) // the read barrier takes one round trip, and the commit another
		if err := leader.RevokeToken(ctx, token.ID, "ann"); err != nil || ctx.Err() == nil {
			t.Errorf("the revocation returned %v; its context ended with %v", err, ctx.Err())
		}
	})
}
