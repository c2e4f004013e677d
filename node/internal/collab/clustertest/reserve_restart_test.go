//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// A task's reservation ends with its lease, so the lease must be durable once the reservation is granted.
func TestTaskReservationSurvivesAnImmediateRestart(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("a", "build:go")
		id := c.Submit(api.TaskSpec{Action: "build", Target: "go", LeaseSeconds: 1800})
		c.Lease("a")
		c.Nodes[0].MustReserve(api.NewReservation{AgentID: "a", TaskID: id, Repository: "shop", Paths: []string{"cart.go"}, TTLSeconds: 1800}, 0)
		c.Nodes[0].Kill()
		c.Nodes[0].Restart()
		c.Advance(time.Minute)
		page, err := c.Admin.Reservations(t.Context(), api.ReservationFilter{TaskID: id})
		if err != nil || len(page.Reservations) != 1 || c.Task(id).AgentID != "a" {
			t.Errorf("%+v, %v, %+v", page, err, c.Task(id))
		}
	})
}
