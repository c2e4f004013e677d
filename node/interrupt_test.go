package node

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
)

// The record of a task that is canceled or times out names the agent that was running it, although
// the lease is not in the log.
func TestInterruptedAgentIsRecorded(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, nil)
	n := c.nodes[0]
	c.register(n, "w1", "vet:go")
	for _, x := range []struct{ verb, state string }{{"cancel", "cancelled"}, {"timeout", "timed_out"}} {
		var id string
		var l api.Lease
		for within := time.Second; ; within *= 2 { // must leave time to lease and start the task
			spec := api.TaskSpec{Action: "vet", Target: "go"}
			if x.verb == "cancel" {
				id = c.submit(n, spec)
			} else {
				id, _ = c.expiring(n, spec, within)
			}
			ls, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "w1", WaitSeconds: within.Seconds()})
			if err != nil {
				t.Fatal(err)
			}
			if len(ls.Tasks) > 0 {
				l = ls.Tasks[0]
				if _, err = n.Start(t.Context(), id, api.Claim{AgentID: "w1", Epoch: l.Epoch}); err == nil {
					break
				}
			}
			if x.verb == "cancel" || within > time.Minute {
				t.Fatal(l, err)
			}
		}
		if x.verb == "cancel" {
			if _, err := n.Cancel(t.Context(), id, "ann", "enough"); err != nil {
				t.Fatal(err)
			}
		}
		c.inState(id, x.state)
		p, err := n.Audit(t.Context(), api.AuditFilter{TaskID: id, Verb: x.verb, Shard: -1})
		if err != nil || len(p.Records) != 1 {
			t.Fatal(p, err)
		}
		if r := p.Records[0]; r.From != "running" || r.To != x.state || r.AgentID != "w1" || r.Epoch != l.Epoch {
			t.Errorf("%+v", r)
		}
	}
}
