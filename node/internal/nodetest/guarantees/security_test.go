package guarantees_test

import (
	"net/http"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestSecureClusterRequiresAToken(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		resp, err := c.NewHost().HTTP().Get(c.Nodes[0].URL + "/v1/tasks")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusUnauthorized {
			t.Fatalf("status %d, want 401", resp.StatusCode)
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
