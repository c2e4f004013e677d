//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// Every request of an ended lease is refused. Only a start or renewal that crosses the holder's own report has no record.
func TestRenewalAfterOwnReportIsNotAudited(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 4}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, cl := t.Context(), c.ClientOf(c.Nodes...)
		for ending, want := range map[string]int{"suspend": 1, "release": 1, "complete": 1, "fail": 1, "expire": 3, "cancel": 3} {
			agent := "agent-" + ending
			c.Register(agent, "run:"+ending)
			id := c.Submit(api.TaskSpec{Action: "run", Target: ending, LeaseSeconds: 2})
			l := c.Lease(agent)
			var err error
			switch ending {
			case "suspend":
				_, err = cl.Suspend(ctx, id, api.SuspendRequest{AgentID: agent, Epoch: l.Epoch})
			case "cancel":
				_, err = cl.Cancel(ctx, id, "")
			case "expire":
				c.Advance(5 * time.Second)
			default:
				c.Settle(agent, l, api.Settlement{Verdict: ending})
			}
			if err != nil {
				t.Fatalf("%s: %v", ending, err)
			}
			claim := api.Claim{AgentID: agent, Epoch: l.Epoch}
			c.ExpectCode("stale_lease", nodetest.Err(cl.Start(ctx, id, claim)))
			c.ExpectCode("stale_lease", nodetest.Err(cl.Renew(ctx, id, claim)))
			c.ExpectCode("stale_lease", nodetest.Err(cl.Progress(ctx, id, claim)))
			c.Advance(time.Second) // refusals are recorded asynchronously
			page, err := cl.Audit(ctx, api.AuditFilter{TaskID: id, Verb: "refused", Shard: -1})
			if err != nil || len(page.Records) != want {
				t.Errorf("%s: %d refusals are recorded, %v; want %d", ending, len(page.Records), err, want)
			}
		}
	})
}
