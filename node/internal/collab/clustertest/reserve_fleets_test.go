//go:build integration

package clustertest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestReservationsStayInTheirFleet(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay", Closed: true})))
		c.ExpectCode("", nodetest.Err(c.Admin.SetReservationRule(ctx, api.ReservationRule{FleetID: "*", Across: true})))
		want := api.NewReservation{AgentID: "hook", SessionID: "s", Repository: "github.com/acme/shop", Paths: []string{"main.go"}, Reason: "MARKED"}
		pay := c.ClientIn("pay", "agents", api.RoleAgent)
		held, err := pay.Reserve(ctx, want, 0)
		if err != nil || held.FleetID != "pay" {
			t.Fatalf("%+v, %v", held, err)
		}
		want.AgentID, want.Reason, want.NoWait = "other", "", true
		for _, cl := range []*client.Client{c.ClientIn("web", "root", api.RoleAdmin), c.ClientIn("", "shared", api.RoleAgent)} {
			_, err := cl.Reserve(ctx, want, 0)
			if text := fmt.Sprintf("%+v", err); nodetest.Code(err) != "reserved" || strings.Contains(text, "MARKED") || strings.Contains(text, "hook") {
				t.Errorf("a conflict with another fleet: %s", text)
			}
			if page, err := cl.Reservations(ctx, api.ReservationFilter{}); err != nil || len(page.Reservations) != 0 {
				t.Errorf("%+v, %v", page, err)
			}
			c.ExpectCode("reservation_not_found", nodetest.Err(cl.RenewReservation(ctx, held.ReservationID, 0)))
			c.ExpectCode("", cl.Release(ctx, held.ReservationID, ""))
			c.ExpectCode("", nodetest.Err(cl.ReleaseAll(ctx, api.ReservationFilter{SessionID: "s"}, "")))
			c.ExpectCode("", nodetest.Err(cl.Register(ctx, c.Manifest("hook", "edit:code")))) // the ID is free, as its holder never registered
			c.ExpectCode("", cl.Deregister(ctx, "hook"))
			c.ExpectCode("", nodetest.Err(pay.Reservation(ctx, held.ReservationID, 0)))
		}
		if done, err := pay.ReleaseAll(ctx, api.ReservationFilter{AgentID: "hook"}, ""); err != nil || done.Released != 1 {
			t.Errorf("%+v, %v", done, err)
		}
	})
}

func TestPoolAgentReservesForItsTask(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx := t.Context()
		c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(ctx, api.Fleet{FleetID: "pay", Closed: true, Pools: []string{"gpu"}})))
		pool := c.ClientIn("gpu", "agents", api.RoleAgent)
		c.ExpectCode("", nodetest.Err(pool.Register(ctx, c.Manifest("gpu-1", "build:go"))))
		want := api.NewReservation{AgentID: "gpu-1", Name: "card", TaskID: c.Submit(api.TaskSpec{Action: "build", Target: "go", FleetID: "pay"})}
		c.Lease("gpu-1")
		if r, err := pool.Reserve(ctx, want, 0); err != nil || r.FleetID != "pay" {
			t.Errorf("%+v, %v", r, err)
		}
		want.AgentID = "web-1"
		c.ExpectCode("task_not_found", nodetest.Err(c.ClientIn("web", "agents", api.RoleAgent).Reserve(ctx, want, 0)))
	})
}
