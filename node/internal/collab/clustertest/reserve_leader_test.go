//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// standForLeader registers an agent as a candidate for fleet leader.
func standForLeader(c *nodetest.Cluster, n *nodetest.Node, agent string, wait time.Duration) api.FleetLeader {
	c.T().Helper()
	l, err := n.StandForLeader(c.T().Context(), api.Candidacy{AgentID: agent, LeaseSeconds: 20}, wait)
	if err != nil {
		c.T().Fatal(err)
	}
	return l
}

func TestFleetLeaders(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		for i, id := range []string{"a", "b"} {
			c.Nodes[i].MustRegister(id, "x:y")
		}
		first := standForLeader(c, c.Nodes[0], "a", time.Minute)
		if first.LeaderID != "a" || first.Role != "leader" || first.Term == 0 || !first.EndsAt.After(time.Now()) {
			t.Fatalf("%+v", first)
		}
		if l := standForLeader(c, c.Nodes[1], "b", 0); l.LeaderID != "a" || l.Role != "candidate" || len(l.Candidates) != 1 {
			t.Fatalf("%+v", l)
		}
		c.MoveLeaders(0) // a failover of the control shard changes nothing
		work := api.Distribution{AgentID: "a", Term: first.Term, Tasks: []api.TaskSpec{{Action: "x", Target: "y"}}}
		if out, err := c.Nodes[2].Distribute(t.Context(), work); err != nil || len(out.Tasks) != 1 || out.Tasks[0].TaskID == "" {
			t.Fatalf("%+v, %v", out, err)
		}
		if beat, err := c.Nodes[2].FleetHeartbeat(t.Context(), "", "a", api.Heartbeat{}); err != nil || beat.Leader.Role != "leader" || beat.Leader.Term != first.Term {
			t.Fatalf("%+v, %v", beat, err)
		}
		held := c.Nodes[1].MustReserve(api.NewReservation{AgentID: "b", Name: "deploy"}, 0)
		if err := c.Nodes[2].Overrule(t.Context(), held.ReservationID, "a", first.Term, "c is in a hurry"); err != nil {
			t.Error(err)
		}
		if r := c.Nodes[1].MustReserve(api.NewReservation{AgentID: "c", Name: "deploy"}, 0); r.State != "held" {
			t.Errorf("after Overrule: %+v", r)
		} else {
			held = r
		}
		if l, err := c.Nodes[2].Resign(t.Context(), "", "a"); err != nil || l.LeaderID != "b" || l.Term <= first.Term || l.Role != "follower" {
			t.Fatalf("%+v, %v", l, err)
		}
		if _, err := c.Nodes[0].Distribute(t.Context(), work); nodetest.Code(err) != "not_the_leader" {
			t.Error(err)
		}
		if err := c.Nodes[0].Overrule(t.Context(), held.ReservationID, "a", first.Term, ""); nodetest.Code(err) != "not_the_leader" {
			t.Errorf("Overrule by a former leader: %v", err)
		}
		if err := c.Nodes[0].Deregister(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		list, err := c.Nodes[1].FleetLeaders(t.Context(), "")
		if err != nil || len(list.Leaders) != 1 || list.Leaders[0].LeaderID != "" {
			t.Errorf("%+v, %v", list, err)
		}
		for _, bad := range []api.Candidacy{{}, {AgentID: "a", LeaseSeconds: 0.5}, {AgentID: "a", FleetID: "x\n"}} {
			if _, err := c.Nodes[0].StandForLeader(t.Context(), bad, 0); nodetest.Code(err) != "invalid_candidacy" {
				t.Errorf("%+v: %v", bad, err)
			}
		}
		if _, err := c.Nodes[0].StandForLeader(t.Context(), api.Candidacy{AgentID: "nobody"}, 0); nodetest.Code(err) != "agent_not_registered" {
			t.Error(err)
		}
	})
}
