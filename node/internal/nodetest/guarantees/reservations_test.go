package guarantees_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

func TestReservations(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		a, b := c.Nodes[0], c.Nodes[1]
		cart := api.NewReservation{AgentID: "a1", Repository: "git@github.com:acme/shop.git", Paths: []string{"./src//Cart.go"}, Reason: "the cart"}
		first := a.MustReserve(cart, 0)
		if first.State != "held" || first.Epoch == 0 || first.Repository != "github.com/acme/shop" || first.Paths[0] != "src/Cart.go" {
			t.Fatalf("%+v", first)
		}
		other := api.NewReservation{AgentID: "a2", Repository: "https://github.com/acme/shop", Paths: []string{"src/*.go"}}
		second := b.MustReserve(other, 0)
		if second.State != "waiting" || len(second.WaitsFor) != 1 || second.WaitsFor[0].AgentID != "a1" || second.WaitsFor[0].Reason != "the cart" || !second.WaitsFor[0].EndsAt.After(time.Now()) {
			t.Fatalf("%+v", second)
		}
		other.NoWait, other.AgentID = true, "a3"
		if r := b.MustReserve(other, 0); nodetest.Code(r.Error) != "reserved" {
			t.Fatalf("%+v", r)
		}
		page, err := c.Nodes[2].Reservations(t.Context(), api.ReservationFilter{Path: "src/cart.go"})
		if err != nil || len(page.Reservations) != 2 {
			t.Fatalf("%+v, %v", page, err)
		}
		turn := make(chan api.Reservation)
		go func() {
			r, err := c.Nodes[2].Reservation(t.Context(), second.ReservationID, time.Minute)
			if err != nil {
				t.Error(err)
			}
			turn <- r
		}()
		if r, err := b.RenewReservation(t.Context(), first.ReservationID, api.ReservationRenewal{TTLSeconds: 1000}); err != nil || !r.EndsAt.After(*first.EndsAt) {
			t.Fatalf("%+v, %v", r, err)
		}
		if err := b.Release(t.Context(), first.ReservationID, "ann", "enough"); err != nil {
			t.Fatal(err)
		}
		if r := <-turn; r.State != "held" || r.Epoch <= first.Epoch {
			t.Fatalf("%+v after %+v", r, first)
		}
		if err := b.Release(t.Context(), first.ReservationID, "", ""); err != nil {
			t.Fatal(err)
		}
		if err := b.Release(t.Context(), "r1", "", ""); nodetest.Code(err) != "reservation_not_found" {
			t.Fatal(err)
		}
	})
}

// A reservation and its queue survive the loss of the shard's leader.
func TestReservationSurvivesItsLeader(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		first := c.Nodes[0].MustReserve(api.NewReservation{AgentID: "a1", Name: "deploy"}, 0)
		second := c.Nodes[0].MustReserve(api.NewReservation{AgentID: "a2", Name: "deploy"}, 0)
		c.Leader(c.ShardOf("t" + first.ReservationID[1:])).Stop()
		rest := c.Running()
		again := rest[0].MustReserve(api.NewReservation{AgentID: "a1", Name: "deploy"}, 0)
		if again.ReservationID != first.ReservationID || again.Epoch != first.Epoch {
			t.Fatalf("%+v, was %+v", again, first)
		}
		if err := rest[1].Release(t.Context(), first.ReservationID, "", ""); err != nil {
			t.Fatal(err)
		}
		if r := rest[1].MustReserve(api.NewReservation{AgentID: "a2", Name: "deploy"}, time.Second); r.State != "held" || r.ReservationID != second.ReservationID || r.Epoch <= first.Epoch {
			t.Fatalf("%+v", r)
		}
	})
}
