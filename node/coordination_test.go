package node

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// stand registers an agent as a candidate for fleet leader.
func (c *testCluster) stand(n *Node, agent string, wait time.Duration) api.FleetLeader {
	c.t.Helper()
	l, err := n.StandForLeader(c.t.Context(), api.Candidacy{AgentID: agent, LeaseSeconds: 20}, wait)
	if err != nil {
		c.t.Fatal(err)
	}
	return l
}

func TestFleetLeaders(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, nil)
	for i, id := range []string{"a", "b"} {
		c.register(c.nodes[i], id, "x:y")
	}
	first := c.stand(c.nodes[0], "a", time.Minute)
	if first.LeaderID != "a" || first.Role != "leader" || first.Term == 0 || !first.EndsAt.After(time.Now()) {
		t.Fatalf("%+v", first)
	}
	if l := c.stand(c.nodes[1], "b", 0); l.LeaderID != "a" || l.Role != "candidate" || len(l.Candidates) != 1 {
		t.Fatalf("%+v", l)
	}
	c.handOn(0) // a failover of the control shard changes nothing
	work := api.Distribution{AgentID: "a", Term: first.Term, Tasks: []api.TaskSpec{{Action: "x", Target: "y"}}}
	if out, err := c.nodes[2].Distribute(t.Context(), work); err != nil || len(out.Tasks) != 1 || out.Tasks[0].TaskID == "" {
		t.Fatalf("%+v, %v", out, err)
	}
	if beat, err := c.nodes[2].FleetHeartbeat(t.Context(), "", "a", api.Heartbeat{}); err != nil || beat.Leader.Role != "leader" || beat.Leader.Term != first.Term {
		t.Fatalf("%+v, %v", beat, err)
	}
	held := c.hold(c.nodes[1], api.NewReservation{AgentID: "b", Name: "deploy"}, 0)
	if err := c.nodes[2].Overrule(t.Context(), held.ReservationID, "a", first.Term, "c is in a hurry"); err != nil {
		t.Error(err)
	}
	if r := c.hold(c.nodes[1], api.NewReservation{AgentID: "c", Name: "deploy"}, 0); r.State != "held" {
		t.Errorf("after the leader's word: %+v", r)
	} else {
		held = r
	}
	if l, err := c.nodes[2].Resign(t.Context(), "", "a"); err != nil || l.LeaderID != "b" || l.Term <= first.Term || l.Role != "follower" {
		t.Fatalf("%+v, %v", l, err)
	}
	if _, err := c.nodes[0].Distribute(t.Context(), work); code(err) != "not_the_leader" {
		t.Error(err)
	}
	if err := c.nodes[0].Overrule(t.Context(), held.ReservationID, "a", first.Term, ""); code(err) != "not_the_leader" {
		t.Errorf("a former leader's word: %v", err)
	}
	if err := c.nodes[0].Deregister(t.Context(), "b"); err != nil {
		t.Fatal(err)
	}
	list, err := c.nodes[1].FleetLeaders(t.Context(), "")
	if err != nil || len(list.Leaders) != 1 || list.Leaders[0].LeaderID != "" {
		t.Errorf("%+v, %v", list, err)
	}
	for _, bad := range []api.Candidacy{{}, {AgentID: "a", LeaseSeconds: 0.5}, {AgentID: "a", FleetID: "x\n"}} {
		if _, err := c.nodes[0].StandForLeader(t.Context(), bad, 0); code(err) != "invalid_candidacy" {
			t.Errorf("%+v: %v", bad, err)
		}
	}
	if _, err := c.nodes[0].StandForLeader(t.Context(), api.Candidacy{AgentID: "nobody"}, 0); code(err) != "agent_not_registered" {
		t.Error(err)
	}
}
